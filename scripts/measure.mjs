#!/usr/bin/env node
// `npm run measure -- NAME [options]`: sets up what is missing, then runs one of the programs in tests/measure. They
// take long and need a dedicated machine, so `npm test` omits them.
import { availableParallelism } from 'node:os';
import { bootstrap } from './bootstrap.mjs';

const programs = {
  failover: 'kills leaders: the time until their shards accept writes again',
  receiver: 'kills, stops and drains the leading node: failover times and errors of plain requests; beside 0.3',
  paths: 'breaks a nats-server, a route or the receiver: the pause and the share of successful writes at every door',
  idle: 'the resource use of an idle cluster',
  restart: 'loads many keys; how long nodes take to restart with them',
  'big-data': 'millions of keys: import, reads, disk space, background work under load, restore; beside 0.3 and etcd',
  'scale-out': 'throughput at 3, 6 and 12 nodes that have the same CPU quota each',
  traffic: 'messages and bytes of the busiest node, the manager and nats-server at 12, 48 and 200 nodes, by simulation',
  overload: 'two and five times the capacity at one door: what is served, and how the rest fails',
  elections: 'sustained full load: no shard changes its leader',
  join: 'a fourth node joins three under load',
  death: 'a node fails permanently: the other nodes take over its replicas',
  drain: 'a node is drained, and the manager is killed in the middle of it',
  rolling: 'every node is restarted under load, one after another',
  churn: 'nodes join and leave at random: clients must see one linearizable store',
  shards: 'clusters with different shard counts start, serve, restart and grow',
  unique: 'writes with a new unique value compared with plain writes: CPU time and counts per write',
  regions: 'puts and gets in a cluster of three regions, near the leaders and far from them',
  watch: 'the cost of idle watches, and the latency of change notifications',
  silence: 'notification latency when the node that serves a watch stops responding',
  crowd:
    'a node with --memory under 200 clients that scan, count and find: its memory, and the effect on other clients',
  memory: 'nodes with and without --memory under large values: resident memory against the limit',
  growth: 'every operation at a typical size and at ten times that size: CPU time and memory',
  backup: 'a million keys are imported, exported, backed up and restored; beside 0.2 and etcd',
  counts: 'messages, syncs, bytes, copies and memory of an operation; takes seconds on any machine',
};
/** These share one program, which takes the name as its first argument. */
const events = ['join', 'death', 'drain', 'rolling'];
const name = process.argv[2];
if (!Object.hasOwn(programs, name ?? '')) {
  const list = Object.entries(programs).map(([each, what]) => `  ${each.padEnd(13)}${what}\n`);
  const isAsked = name === '--help' || name === '-h';
  const text = `npm run measure -- NAME [options] [-o json]    (NAME --help: its options)\n${list.join('')}`;
  process[isAsked ? 'stdout' : 'stderr'].write(text);
  process.exit(isAsked ? 0 : 2);
}
// The test fixture would limit nats-server to one core.
process.env.GOMAXPROCS ??= String(availableParallelism());
await bootstrap({ natsServer: true });
if (!events.includes(name)) process.argv.splice(2, 1);
await import(`../dist/tests/measure/${events.includes(name) ? 'events' : name}.js`);
