/** Goal: the fault server accepts the configuration that the supervisor writes, and says where a file is invalid. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import { brokerConfig, type ProxyServerConfig } from '../../../../src/tools/faults/index.js';
import { parseFaultServerConfig, readFaultServerConfig } from '../../../../src/tools/faults/server-config.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const proxy: ProxyServerConfig = {
  controlSocket: '/tmp/x.sock',
  hosts: [{ node: 'n1', address: '127.0.0.1', clientPort: 4222, leafPort: 7422 }],
  pairs: [{ from: 'nats-n1', to: 'nats-n2', listenPort: 1, targetPort: 2 }],
  nodes: [{ node: 'n1', listenPort: 3, targetPort: 4222 }],
};

test('a configuration reads back as it was written', async (t) => {
  await inDirectory('faults', async (directory) => {
    const path = join(directory, 'faults.json');
    writeFileSync(path, JSON.stringify(proxy));
    t.deepEqual(readFaultServerConfig(path), proxy);
    t.true(
      isRingraftError(
        t.throws(() => readFaultServerConfig(join(directory, 'none'))),
        'CONFIG',
      ),
    );
  });
});

test('an invalid field is named by its path', (t) => {
  const wrong: readonly (readonly [object, RegExp])[] = [
    [{ ...proxy, hosts: [{ node: 'n1', address: 'a', clientPort: 70_000 }] }, /config\.hosts\[0\]\.clientPort/],
    [{ ...proxy, pairs: undefined }, /config\.pairs: .*array/],
    [{ ...proxy, nodes: [{}] }, /config\.nodes\[0\]\.node: .*string/],
  ];
  for (const [value, message] of wrong) {
    const error = t.throws(() => parseFaultServerConfig(value), { message });
    t.true(isRingraftError(error, 'CONFIG'));
  }
});

test('a broker advertises an address with no listener, and dials only its configured routes', (t) => {
  const text = brokerConfig({
    name: 'nats-n1',
    clusterName: 'local',
    host: '127.0.0.1',
    clientPort: 4222,
    routePort: 6222,
    routes: ['127.0.0.1:7001', '127.0.0.1:7002'],
    writeDeadlineMs: 2000,
    maxPendingBytes: 4_194_304,
  });
  const wanted = [
    'advertise: "127.0.0.1:1"',
    'no_advertise: true',
    'routes: ["nats://127.0.0.1:7001", "nats://127.0.0.1:7002"]',
    'ping_interval: "1000ms"',
    'ping_max: 2',
    'write_deadline: "2000ms"',
    'max_pending: 4194304',
    'max_payload: 2MB',
  ];
  for (const line of wanted) t.true(text.includes(`${line}\n`), line);
});
