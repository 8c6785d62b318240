/** Goal: a starting cluster reports its progress in plain words, and one that never starts reports the cause. */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import { type LocalState, systemPorts, untilReady } from '../../../../src/tools/local-cluster/index.js';
import { hastyClock } from '../../../support/fake-client.js';

test('nodes that do not listen yet are starting, and the subject appears only in the final error', async (t) => {
  const state: LocalState = { cluster: 'main', configPath: '', brokers: [], nodes: [], settings: [], startedAtMs: 0 };
  const silence = new RingraftError('UNREACHABLE', 'nobody listens on _kv.main.map', {
    fields: { subject: '_kv.main.map' },
  });
  const said = new Set<string>();
  const ports = { ...systemPorts, clock: hastyClock() };
  const ready = untilReady(
    '',
    state,
    () => Promise.reject(silence),
    ports,
    (text) => said.add(text),
  );
  await t.throwsAsync(ready, { message: /nothing has changed for 60 s: nobody listens on _kv\.main\.map/ });
  t.deepEqual([...said], ['the nodes are starting']);
});
