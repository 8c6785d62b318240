/**
 * Goal: a reload tests the new credentials, reports bad ones, and gives good ones to later connections and to the expiry
 * checks. Method: real NATS servers.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { type Clock, systemClock } from '../../src/base/index.js';
import { CredentialExpiryMonitor, connectNats, LeafLink, LoginReloader } from '../../src/protocol/transport/index.js';
import { authorityUntil, certificateUntil, timeInDays } from '../support/nats/credentials.js';
import { leafListen, startNatsServer } from '../support/nats/nats-server.js';
import { silentLogger } from '../support/silent-logger.js';
import { until } from '../support/until.js';
import { logLines } from '../support/wordings.js';

const connection = { name: 'test', connectTimeoutMs: 60_000 };

function reloaderOf<Config extends ConstructorParameters<typeof LoginReloader>[1]>(first: Config) {
  const problems: string[] = [];
  const note = (fields: object, message: string) => void problems.push(`${message} ${JSON.stringify(fields)}`);
  const logger = { ...silentLogger, warn: note, error: note };
  let read = () => first;
  const reloader = new LoginReloader({ logger, name: 'login test', readConfig: () => read() }, first);
  /** Returns the warnings and errors that were logged. */
  const reload = async (next: () => Config): Promise<string> => {
    read = next;
    await reloader.reload();
    return problems.splice(0).join('\n');
  };
  return { config: reloader.config, reload };
}

test('remotes and the leaf link use a reloaded password, and a bad reload changes nothing', async (t) => {
  const login = 'authorization { user: node, password: right, timeout: 60 }';
  const server = await startNatsServer(`${login}\nleafnodes { ${leafListen}, ${login} }`);
  t.teardown(() => server.stop());
  const configWith = (password: string) => {
    const nats = { servers: [server.url], user: 'node', password };
    return { nats, remotes: { paris: nats }, jetstreamLeafServers: [server.leafAddress] };
  };
  const { config, reload } = reloaderOf(configWith('outdated'));
  const remoteOptions = { ...config.remotes.paris, ...connection };
  const leafOptions = { ...config.nats, ...connection, servers: config.jetstreamLeafServers };
  await t.throwsAsync(connectNats(remoteOptions, ['client']), { code: 'DENIED' });
  t.is(await reload(() => configWith('right')), '');
  t.regex(
    await reload(() => configWith('wrong')),
    new RegExp(`${logLines.credentialsUnusable}.*remotes.paris.*refused the log-in`),
  );
  t.regex(await reload(() => JSON.parse('{')), /^cannot reload the configuration.*$/);
  t.regex(await reload(() => ({ ...configWith('right'), jetstreamLeafServers: [] })), /restart the node/);
  const bus = await connectNats(remoteOptions, ['client']);
  t.teardown(() => bus.close());
  const leaf = new LeafLink(leafOptions, bus, () => {});
  t.teardown(() => leaf.close());
  await until('the leaf link works', () => leaf.problem === undefined);
});

test('a reloaded certificate replaces the expiry date, and a missing one is reported', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-reload-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const authority = await authorityUntil('authority', timeInDays(300));
  const caFile = join(directory, 'ca.pem');
  writeFileSync(caFile, authority.certificatePem);
  const ends = { server: timeInDays(200), old: timeInDays(5), renewed: timeInDays(100) };
  for (const [name, endMs] of Object.entries(ends)) {
    const { certificatePem, keyPem } = await certificateUntil(authority, endMs);
    writeFileSync(join(directory, name), `${certificatePem}\n${keyPem}`);
  }
  const own = join(directory, 'server');
  const server = await startNatsServer(
    `tls { cert_file: "${own}", key_file: "${own}", ca_file: "${caFile}", verify: true, timeout: 60 }`,
  );
  t.teardown(() => server.stop());
  const configWith = (name: string) => ({
    nats: { servers: [server.url], tls: { caFile, certFile: join(directory, name), keyFile: join(directory, name) } },
    remotes: {},
  });
  const { config, reload } = reloaderOf(configWith('old'));
  const clock: Clock = { ...systemClock, after: (_, action) => systemClock.after(20, action) };
  const watch = new CredentialExpiryMonitor({ clock, logger: silentLogger, bus: {} }, config);
  t.teardown(() => watch.stop());
  const firstExpiryMs = () => watch.status.credentials?.expiries[0]?.expiresAtMs;
  await until('the old date', () => firstExpiryMs() === ends.old);
  t.regex(
    await reload(() => configWith('missing')),
    new RegExp(`${logLines.credentialsUnusable}.*cannot read .*missing`),
  );
  t.is(await reload(() => configWith('renewed')), '');
  await until('the new date', () => firstExpiryMs() === ends.renewed);
});
