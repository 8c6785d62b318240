#!/usr/bin/env node
// `npm run measure -- NAME [options]`: sets up what is missing, then runs one of the programs in tests/measure. They
// take long and need a dedicated machine, so `npm test` omits them.
import { bootstrap } from './bootstrap.mjs';

const programs = {
  failover: 'kills leaders: how long until their shards take writes again',
  idle: 'what a cluster costs that nobody asks for anything',
  restart: 'loads many keys; how long nodes need to come back with them',
  'big-data': '20 million keys: loading, gets, scans, a start, the join of a node, and memory',
  elections: 'full load for long: no shard changes its leader',
  join: 'a fourth node joins three under load',
  death: 'a node dies for good: the others take over what it held',
  drain: 'a node is drained, and the manager is killed in the middle of it',
  rolling: 'every node is restarted under load, one after another',
  churn: 'nodes come and go at random: clients must see one linearizable store',
  shards: 'clusters of several numbers of shards come up, serve, restart and grow',
  'many-shards': 'many shards beside few: puts, and processor time a put',
  unique: 'writes with a new unique value beside plain ones: processor time and counts a write',
  leaderless: 'puts and gets of leaderless buckets beside those of one with a leader',
  regions: 'puts and gets in a cluster of three regions, beside the leaders and far from them',
  watch: 'what watches cost that wait, and how soon their watchers know of a change',
  silence: 'how soon a watcher hears of changes when the node that has its request falls silent',
  large: 'one client reads large values: what others notice',
  crowd: 'a node with --memory under 200 scanners, counters and finders: its memory, and what others notice',
  memory: 'nodes with and without --memory under large values: resident memory against the bound',
  growth: 'every operation at a usual size and at ten times that: processor time and memory',
  processes: 'one process a machine beside several: puts, and processor time a put',
  imports: 'data packages of the npm registry and files of a million rows: imported, exported, compared',
  backup: 'a million keys are backed up under load and in quiet, and restored; beside etcd',
  evictions: 'hit rates of the policies of eviction on zipfian, scanning and shifting loads; any machine',
  counts: 'messages, syncs, bytes, copies and memory of an operation; takes seconds, and any machine',
};
const [name] = process.argv.splice(2, 1);
if (!Object.hasOwn(programs, name ?? '')) {
  const list = Object.entries(programs).map(([each, what]) => `  ${each.padEnd(13)}${what}\n`);
  const isAsked = name === '--help' || name === '-h';
  const text = `npm run measure -- NAME [options] [-o json]    (NAME --help: its options)\n${list.join('')}`;
  process[isAsked ? 'stdout' : 'stderr'].write(text);
  process.exit(isAsked ? 0 : 2);
}
await bootstrap({ natsServer: true });
await import(`../dist/tests/measure/${name}.js`);
