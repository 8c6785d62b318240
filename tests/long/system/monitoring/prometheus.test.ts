/**
 * Goal: the monitoring files in scripts/deploy show a cluster's state and alert on its failures.
 * Method: a real Prometheus scrapes `kvctl exporter` of a real cluster, which user commands then break. The alerts are
 * as shipped, but without their waiting times.
 */
import { spawn } from 'node:child_process';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import { packageRoot } from '../../../../src/base/index.js';
import { SmallDisk } from '../../../../src/tools/faults/index.js';
import { kvctlPath, type RunResult, readyCluster, runProgram } from '../../../support/cluster.js';
import { findProgram, Prometheus } from '../../../support/deployment/prometheus.js';
import { type KvctlOptions, kvctl as runKvctl } from '../../../support/kvctl.js';
import { SiteLink } from '../../../support/nats/site-link.js';
import { startKvctlServer } from '../../../support/real-cluster/kvctl-server.js';
import { corruptSilently } from '../../../support/storage/silent-corruption.js';
import { until } from '../../../support/until.js';

const diskBytes = 1024 * 1024 * 1024;
/** Less than the reserve, and enough for the log. */
const leftBytes = 40 * 1024 * 1024;
const program = findProgram('prometheus');
const promtool = findProgram('promtool');
const skip = program === undefined || promtool === undefined ? 'there is no Prometheus here' : false;
const deployed = join(packageRoot(), 'scripts', 'deploy');
const rules = readFileSync(join(deployed, 'prometheus', 'alerts.yml'), 'utf8');
const { cluster: clusterName } = JSON.parse(readFileSync(join(packageRoot(), 'cluster.config.json'), 'utf8'));
const alertNames = Array.from(rules.matchAll(/alert: (\w+)/g), ([, name]) => name as string);
/** These need days to pass, or another setup. timed-alerts.test.ts tries them on Prometheus's simulated clock. */
const timedAlerts = alertNames.filter((name) =>
  /Expir|Credential|Backup|Archive|Stray|TwoClusters|Subjects|Nats|Overloaded|NotServing|Clock|Memory|Damaged/.test(
    name,
  ),
);
/** Release 0.6 has this metric, so its name stays. */
const releasedNameFinding = 'ringraft_scan_paused_ms_total metric names should not contain abbreviated units';

t.test('metrics, alerts and dashboard on a failing cluster', { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-monitoring-'));
  copyFileSync(join(packageRoot(), 'cluster.config.json'), join(directory, 'cluster.config.json'));
  const kvctl = (...args: readonly string[]): Promise<RunResult> =>
    runProgram(kvctlPath, args, { cwd: directory, env: { KVCTL_TIMEOUT: '60s' } });
  const inProcess = (args: readonly string[], options: KvctlOptions = {}): Promise<RunResult> =>
    runKvctl(['--state-dir', join(directory, '.ringraft'), '-t', '60s', ...args], {
      ...options,
      env: { NATS_URL: '' },
    });
  const works = async (...args: readonly string[]): Promise<string> => {
    const isAboutKeys = args[0] === 'put' || args[0] === 'get';
    const { code, stdout, stderr } = await (isAboutKeys ? inProcess(args) : kvctl(...args));
    if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: ${stderr}`);
    return stdout.toString();
  };
  t.teardown(async () => {
    await kvctl('down');
    rmSync(directory, { recursive: true, force: true });
  });
  const disk = SmallDisk.mount(join(directory, '.ringraft', 'data', 'n1'), diskBytes);
  t.teardown(() => disk?.unmount());
  await works('up', '--topology', 'clustered', '--nodes', '3', '--shards', '4');
  await works('bucket', 'create', 'likes', '--mode', 'leaderless');
  for (const node of ['n1', 'n2']) await works('put', `{odd}${node}`, 'a value that a disk will change');

  await works('backup', 'create', 'backups');

  const exporter = await startKvctlServer([
    '--state-dir',
    join(directory, '.ringraft'),
    'exporter',
    '--http',
    '0',
    '-t',
    '3s',
  ]);
  t.teardown(exporter.stop);
  const url = new URL(exporter.url);
  const stats = await (await fetch(url)).text();
  const findings = (await runTool(['check', 'metrics'], stats)).split('\n');
  t.same(
    findings.filter((line) => line !== '' && line !== releasedNameFinding),
    [],
    'promtool finds nothing wrong with the figures',
  );

  const ruleFile = join(directory, 'alerts.yml');
  writeFileSync(ruleFile, rules.replace(/^ *for: .*\n/gm, ''));
  const prometheus = await Prometheus.start(program as string, directory, url.host, ruleFile);
  t.teardown(() => prometheus.stop());

  const read = async (): Promise<void> => {
    await works('put', 'a', '1');
    await works('get', 'a');
    await works('put', '-b', 'likes', 'a', '1');
    await works('get', '-b', 'likes', 'a');
  };

  await t.test('each panel of the dashboard shows something', async (t) => {
    const { panels } = JSON.parse(readFileSync(join(deployed, 'grafana', 'ringraft.json'), 'utf8'));
    const queries: readonly string[] = panels.flatMap(
      ({ targets }: { readonly targets: { readonly expr: string }[] }) =>
        targets.map(({ expr }) => expr.replaceAll('$cluster', clusterName).replaceAll('$__rate_interval', '30s')),
    );
    t.ok(queries.length > 15);
    let missing = queries;
    await until('every query has an answer', async () => {
      await read();
      const found = await Promise.all(missing.map((query) => prometheus.query(query)));
      missing = missing.filter((_, at) => found[at]?.length === 0);
      if (missing.length > 0) throw new Error(`no answer to ${missing.join('; ')}`);
      return true;
    });
    t.pass(`${queries.length} queries have an answer`);
  });

  await t.test('no alert fires on a healthy cluster', async (t) => {
    // Without their waiting times, alerts also fire for a moment while a cluster starts on a busy machine.
    let firedMs = performance.now();
    await until('no alert has fired for 5 s, so none flaps', async () => {
      const firing = [...(await prometheus.firingAlerts())];
      if (firing.length === 0) return performance.now() - firedMs > 5000;
      firedMs = performance.now();
      throw new Error(`${firing.join(', ')} fire`);
    });
    t.pass('no alert fires');
  });

  /** Waits until each of these alerts has fired. */
  const fired = new Set<string>();
  const untilFired = async (...names: readonly string[]): Promise<void> => {
    await until(`${names.join(', ')} fired`, async () => {
      for (const name of await prometheus.firingAlerts()) fired.add(name);
      return names.every((name) => fired.has(name));
    });
    t.pass(names.join(', '));
  };

  if (disk === undefined) t.pass('the alerts of a full disk', { skip: 'needs Linux and root' });
  else {
    disk.fill(leftBytes);
    await untilFired('RingraftDiskFull', 'RingraftDiskNearlyFull');
    disk.removeFiller();
  }
  await works('fault', 'disk-slow', 'n1', '--delay', '1s', '--detach');
  const writes = new AbortController();
  const writing = inProcess(['bench', '-b', 'default', '--op', 'put', '-S', '3m', '--rate', '50'], {
    signal: writes.signal,
  });
  await untilFired('RingraftDiskSlow').finally(() => writes.abort());
  await works('fault', 'heal');
  await writing;
  for (let round = 0; round < 3; round++) await works('fault', 'broker-restart', 'n3', '--for', '1s');
  await untilFired('RingraftConnectionsLost');
  // All replicas differ, so no majority can repair them, and the divergence stays until Prometheus has seen it.
  for (const node of ['n1', 'n2']) {
    await works('node', 'stop', node);
    await corruptSilently(join(directory, '.ringraft', 'data', node, 'state'), [`{odd}${node}`, 'a']);
  }
  await Promise.all(['n1', 'n2'].map((node) => works('node', 'start', node)));
  await until('a check has found the difference', async () => {
    await inProcess(['shard', 'check', '-t', '5s']);
    return (await prometheus.firingAlerts()).has('RingraftReplicasDiffer');
  });
  await untilFired('RingraftReplicasDiffer');
  const [first, second] = await Promise.all([1, 2].map(() => readyCluster(t, { nodes: 1, shards: 1 })));
  const link = await SiteLink.open();
  t.teardown(() => link.close());
  link.forwardTo(first?.nats.url ?? '');
  await works('mirror', 'create', 'copy', '--source', 'default', '--from', link.url);
  await until('the mirror follows', async () => /follows/.test(await works('mirror', 'status')));
  link.partition();
  await untilFired('RingraftMirrorFailing');
  link.forwardTo(second?.nats.url ?? '');
  link.heal();
  await untilFired('RingraftMirrorDiverged');
  await works('fault', 'kill', 'n3', '--detach');
  await untilFired('RingraftNodeSilent', 'RingraftShardsShort', 'RingraftNoMargin');
  await works('fault', 'kill', 'n2', '--detach');
  await untilFired('RingraftShardsWithoutLeader', 'RingraftUnmanaged', 'RingraftWritesStopped');
  await works('fault', 'kill', 'n1', '--detach');
  await untilFired('RingraftAllNodesDown');
  await works('down');
  await untilFired('RingraftNatsUnreachable');
  t.notOk((await prometheus.firingAlerts()).has('RingraftSilent'), 'the exporter is not blamed');
  await exporter.stop();
  await untilFired('RingraftSilent');

  const untried = [...timedAlerts, ...(disk === undefined ? ['RingraftDiskFull', 'RingraftDiskNearlyFull'] : [])];
  t.same(
    alertNames.filter((name) => !fired.has(name) && !untried.includes(name)),
    [],
    'each alert has fired',
  );
});

/** Returns promtool's output, whatever its exit code. */
function runTool(args: readonly string[], input: string): Promise<string> {
  return new Promise((resolve) => {
    const child = spawn(promtool as string, args, { stdio: ['pipe', 'pipe', 'pipe'] });
    let said = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (said += text));
    child.on('close', () => resolve(said));
    child.stdin.end(input);
  });
}
