/**
 * Goal: the systemd unit, the image and the manifests in scripts/deploy name only flags, variables, settings, commands
 * and exit codes that exist. Method: the programs' own parsers read them; systemd verifies the unit where it is
 * installed.
 */

import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import test from '#ava';
import { lowestServedLevel } from '../../src/base/index.js';
import { parseSize } from '../../src/base/text/index.js';
import { daemonUsage, parseDaemonFlags } from '../../src/kvd/daemon/index.js';
import { buildJoiningNodeConfig, loadConfig } from '../../src/protocol/config/index.js';
import { loadCommands } from '../../src/tools/cli/catalogue.js';
import { allocatorEnv } from '../../src/tools/local-cluster/index.js';

const deployFile = (...path: readonly string[]): string => readFileSync(join('scripts', 'deploy', ...path), 'utf8');
const unit = deployFile('systemd', 'kvd@.service');
const recipe = deployFile('container', 'Containerfile');
const manifests = deployFile('kubernetes', 'kvd.yaml');

const configPath = '/etc/ringraft/cluster.config.json';
const dataDirectory = '/var/lib/ringraft';
const newcomer = { cluster: 'demo', id: 'n4', zone: 'd', weight: 1 };

/** Collects every `NAME=value` after the keyword, also several on one line or on continuation lines. */
function variablesOf(text: string, keyword: RegExp): Record<string, string> {
  const whole = text.replaceAll('\\\n', ' ');
  const lines = whole.split('\n').filter((line) => keyword.test(line));
  const pairs = lines.flatMap((line) => line.replace(keyword, '').trim().split(/\s+/));
  return Object.fromEntries(pairs.map((pair) => [pair.slice(0, pair.indexOf('=')), pair.slice(pair.indexOf('=') + 1)]));
}

const settingOf = (name: string): string => new RegExp(`^${name}=(.*)$`, 'm').exec(unit)?.[1] ?? '';

/** Splits a command line into arguments, as systemd or a shell does. */
const flagsOf = (line: string): string[] => line.trim().split(/\s+/).slice(1);

/** The manifests without comments, on one line. */
const fields = manifests.replace(/^ *#.*\n/gm, '').replace(/\s+/g, ' ');
const mebibyte = 2 ** 20;
const limitBytes = parseSize(/ limits: memory: (\S+)/.exec(fields)?.[1] ?? '');

/** Runs the container's script, and returns the arguments with which it starts kvd. */
function flagsOfPod(pod: string): string[] {
  const script = /args:\n +- \|\n((?: {14}.*\n)+)/.exec(manifests)?.[1] ?? '';
  const env = { KVD_NODE: pod, MEMORY_LIMIT_MIB: String(limitBytes / mebibyte) };
  return flagsOf(spawnSync('/bin/sh', ['-c', script.replaceAll('exec ', 'echo ')], { env, encoding: 'utf8' }).stdout);
}

for (const [where, variables] of [
  ['the unit', variablesOf(unit, /^Environment=/)],
  ['the image', variablesOf(recipe, /^ENV /)],
] as const) {
  test(`${where} gives kvd valid settings, and the C library the same settings as kvctl up`, (t) => {
    t.is(buildJoiningNodeConfig(undefined, newcomer, { env: variables }).dataDirectory, dataDirectory);
    t.like(variables, allocatorEnv);
  });
}

test('the unit starts kvd with valid flags, for a bootstrapping and a joining node', (t) => {
  const command = settingOf('ExecStart').replaceAll('%i', 'n4');
  const founding = parseDaemonFlags(flagsOf(command.replace('$FLAGS', '')), {});
  t.like(founding, { node: 'n4', config: configPath, join: undefined });
  const [, example = ''] = /FLAGS=(--join .*?) there/.exec(unit) ?? [];
  const joining = parseDaemonFlags(flagsOf(command.replace('$FLAGS', example)), {});
  t.like(joining, { node: 'n4', join: { cluster: 'demo', zone: 'd' } });
});

test('the unit does not restart kvd after a permanent failure', (t) => {
  t.regex(daemonUsage, /2 invalid usage or configuration, 3 data directory or node name in use/);
  t.is(settingOf('RestartPreventExitStatus'), '2 3');
});

test('the image has the configuration where kvd and kvctl look for it', (t) => {
  const env = variablesOf(recipe, /^ENV /);
  t.like(parseDaemonFlags([], { ...env, KVD_NODE: 'n1' }), { config: configPath });
  t.is(env.KVCTL_CONFIG, configPath);
  t.true(recipe.includes(`VOLUME ${dataDirectory}\n`));
});

test('the manifests have a valid configuration, whose nodes are the first pods, and later pods join', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-manifests-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'cluster.config.json');
  writeFileSync(path, /cluster\.config\.json: \|\n((?: {4}.*\n)+)/.exec(manifests)?.[1] ?? '');
  const { cluster, nodes } = loadConfig(path);
  const name = /kind: StatefulSet\nmetadata:\n {2}name: (\S+)/.exec(manifests)?.[1];
  t.deepEqual(
    nodes.map(({ id }): string => id),
    [0, 1, 2].map((at) => `${name}-${at}`),
  );
  const sendRequest = (pod: string) => parseDaemonFlags(flagsOfPod(pod), { KVD_NODE: pod, KVD_CONFIG: path });
  for (const at of [0, 1, 2]) t.like(sendRequest(`${name}-${at}`), { join: undefined });
  for (const at of [3, 10]) t.like(sendRequest(`${name}-${at}`), { join: { cluster } });
  for (const { nats, jetstreamLeafServers } of [loadConfig(path), buildJoiningNodeConfig(path, newcomer)]) {
    t.deepEqual(
      jetstreamLeafServers,
      nats.servers.map((url) => url.replace(':4222', ':7422')),
      'every pod has a leaf connection',
    );
  }
  for (const mounted of ['/etc/ringraft', dataDirectory]) t.true(manifests.includes(`mountPath: ${mounted}\n`));
});

test("--memory follows the container's limit, and leaves the margin that the manual asks for", (t) => {
  t.regex(fields, /name: MEMORY_LIMIT_MIB valueFrom: resourceFieldRef: resource: limits\.memory divisor: 1Mi /);
  t.is(parseSize(/ requests: cpu: \S+ memory: (\S+)/.exec(fields)?.[1] ?? ''), limitBytes);
  for (const pod of ['kvd-0', 'kvd-3']) {
    const flags = parseDaemonFlags(flagsOfPod(pod), { KVD_NODE: pod, KVD_CONFIG: configPath });
    t.like(flags, { memory: `${Math.floor(limitBytes / 1.5 / mebibyte)}MiB` });
  }
});

test('Kubernetes replaces no pod by itself, evicts one at a time, and gives each a machine', (t) => {
  const selector = 'matchLabels: app.kubernetes.io/name: kvd ';
  const required = 'podAntiAffinity: requiredDuringSchedulingIgnoredDuringExecution:';
  for (const wanted of [
    'podManagementPolicy: Parallel updateStrategy: type: OnDelete ',
    `spec: maxUnavailable: 1 selector: ${selector}`,
    `${required} - topologyKey: kubernetes.io/hostname labelSelector: ${selector}`,
  ]) {
    t.true(fields.includes(wanted), wanted);
  }
  t.false(fields.includes('DoNotSchedule'), 'a strict spread counts tainted machines too');
  t.is(spawnSync('/bin/sh', ['-n', join('scripts', 'deploy', 'kubernetes', 'rollout.sh')]).status, 0);
});

/** Runs rollout.sh once, with a kubectl whose three pods are ready and outdated, and whose kvctl prints `settings`. */
function rollOutAt(settings: object) {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-rollout-'));
  const kubectl = `#!/bin/sh
case "$*" in
  'get statefulset'*) echo 'shop 3 1|1|new' ;;
  'get pods'*) [ -e "$0.evicted" ] && hash=new || hash=old; for n in 0 1 2; do echo "kvd-$n|u$n|$hash|True|"; done ;;
  *'cluster settings'*) echo '${JSON.stringify(settings, null, 2)}' ;;
  create*) cat >"$0.evicted" ;;
esac`;
  try {
    writeFileSync(join(directory, 'kubectl'), kubectl, { mode: 0o755 });
    writeFileSync(join(directory, 'sleep'), '#!/bin/sh\n', { mode: 0o755 });
    const env = { PATH: `${directory}:/usr/bin:/bin`, ROLLOUT_TIMEOUT: '0' };
    return spawnSync('/bin/sh', [join('scripts', 'deploy', 'kubernetes', 'rollout.sh')], { env, encoding: 'utf8' });
  } finally {
    rmSync(directory, { recursive: true });
  }
}

test('rollout.sh refuses a cluster below the lowest served level with the way on, and evicts no pod', (t) => {
  const atLevel = (current: number) => ({ settings: { level: current }, level: { current, highest: 99 } });
  for (const settings of [atLevel(lowestServedLevel - 1), { settings: {} }]) {
    const { status, stdout, stderr } = rollOutAt(settings);
    t.deepEqual([status, stdout], [1, '']);
    t.regex(stderr, /is at feature level \d+, .* Stop all nodes, .* kubectl --namespace shop delete pods /);
  }
  t.like(rollOutAt(atLevel(lowestServedLevel)), {
    status: 0,
    stdout: 'replacing kvd-2\nall pods are up to date and ready\n',
  });
});

test('the readiness probe runs an existing command', async (t) => {
  const [, group = '', word = ''] = /kvctl (\w+) (\w+) "\$KVD_NODE"/.exec(manifests) ?? [];
  const commands = (await loadCommands(group)).flatMap(({ subcommands = [] }) => subcommands);
  t.true(commands.map(({ name }) => name).includes(word), `kvctl ${group} ${word}`);
});

const hasSystemd = spawnSync('systemd-analyze', ['--version']).status === 0;
const withSystemd = hasSystemd ? test : test.skip;

withSystemd(`systemd takes the unit${hasSystemd ? '' : ' (left out: systemd-analyze is not installed)'}`, (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-unit-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'kvd@n1.service');
  /** Only the messages about this unit: systemd also checks other units. */
  const complaints = (text: string): string[] => {
    writeFileSync(path, text.replace('ExecStart=kvd', `ExecStart="${resolve('dist/bin/kvd.js')}"`));
    const { stdout, stderr } = spawnSync('systemd-analyze', ['verify', '--man=no', path], { encoding: 'utf8' });
    return `${stdout}${stderr}`.split('\n').filter((line) => line.includes('kvd@'));
  };
  t.deepEqual(complaints(unit), []);
  t.regex(complaints(unit.replace('RestartSec', 'RestartSeconds')).join(), /RestartSeconds/);
  for (const name of ['ringraft-exporter.service', 'ringraft-archive.service']) {
    const text = deployFile('systemd', name).replace('ExecStart=kvctl', `ExecStart="${resolve('dist/bin/kvctl.js')}"`);
    t.deepEqual(complaints(text), [], name);
  }
});

test('the image is based on the recommended line of Node', (t) => {
  t.regex(recipe, /^ARG BASE=node:26-slim$/m);
});
