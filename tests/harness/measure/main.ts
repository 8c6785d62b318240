/**
 * `npm run measure -- NAME [options]` runs one of the programs in this directory. They take long and need a dedicated
 * machine, so `npm test` omits them.
 */
import { availableParallelism } from 'node:os';

const programs = {
  failover: 'kills leaders: the time until their shards accept writes again',
  paths: 'breaks a nats-server, a route or the receiver: the pause and the share of successful writes at every door',
  'big-data':
    'millions of keys: import, reads, disk space, background work under load, restore; beside the last release and etcd',
  'scale-out': 'throughput at 3, 6 and 12 nodes that have the same CPU quota each',
  traffic: 'messages and bytes of the busiest node, the manager and nats-server at 12, 48 and 200 nodes, by simulation',
  overload: 'two and five times the capacity at one door: what is served, and how the rest fails',
  join: 'a fourth node joins three under load',
  death: 'a node fails permanently: the other nodes take over its replicas',
  drain: 'a node is drained, and the manager is killed in the middle of it',
  rolling: 'every node is restarted under load, one after another',
  churn: 'nodes join and leave at random: clients must see one linearizable store',
  soak: 'a secured cluster for 90 minutes under load and faults: memory, disk, open files and p99 must stay level',
  counts: 'messages, syncs, bytes, copies and memory of an operation; takes seconds on any machine',
};
/** These share one program, which takes the name as its first argument. */
const events = ['join', 'death', 'drain', 'rolling'];
const name = process.argv[2] ?? '';
if (!Object.hasOwn(programs, name)) {
  const list = Object.entries(programs).map(([each, what]) => `  ${each.padEnd(13)}${what}\n`);
  const isAsked = name === '--help' || name === '-h';
  const text = `npm run measure -- NAME [options] [-o json]    (NAME --help: its options)\n${list.join('')}`;
  process[isAsked ? 'stdout' : 'stderr'].write(text);
  process.exit(isAsked ? 0 : 2);
}
// The test fixture would limit nats-server to one core.
process.env.GOMAXPROCS ??= String(availableParallelism());
if (!events.includes(name)) process.argv.splice(2, 1);
await import(`./${events.includes(name) ? 'events' : name}.js`);
