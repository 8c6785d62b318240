/**
 * The top-level commands of kvctl, in help order. `commands/node.ts` lists the subcommands of `kvctl node` and defines the
 * tiny ones, and `commands/node/drain.ts` is `kvctl node drain`. The other commands are in folders by topic:
 * `commands/local/up.ts` is `kvctl up`. Commands are loaded lazily, because loading all of them takes as long as running
 * a typical one.
 */
import { type CatalogueEntry, operationNames, operations } from '../../protocol/operations/index.js';
import type { CliCommand } from './frame/command.js';
import type { HelpGroup } from './frame/help.js';

type CommandLoader = () => Promise<CliCommand>;

type CommandEntry = readonly [name: string, load: CommandLoader];

const keyCommands: readonly CommandEntry[] = [
  ['get', async () => (await import('./commands/keys/get.js')).get],
  ['put', async () => (await import('./commands/keys/put.js')).put],
  ['del', async () => (await import('./commands/keys/del.js')).del],
  ['cas', async () => (await import('./commands/keys/cas.js')).cas],
  ['incr', async () => (await import('./commands/keys/incr.js')).incr],
  ['append', async () => (await import('./commands/keys/append.js')).append],
  ['exists', async () => (await import('./commands/keys/exists.js')).exists],
  ['touch', async () => (await import('./commands/keys/touch.js')).touch],
  ['ttl', async () => (await import('./commands/keys/ttl.js')).ttl],
  ['history', async () => (await import('./commands/keys/history.js')).history],
  ['revert', async () => (await import('./commands/keys/revert.js')).revert],
];

const multiKeyCommands: readonly CommandEntry[] = [
  ['mget', async () => (await import('./commands/keys/mget.js')).mget],
  ['mset', async () => (await import('./commands/keys/mset.js')).mset],
  ['keys', async () => (await import('./commands/listing/keys.js')).keys],
  ['scan', async () => (await import('./commands/listing/scan.js')).scan],
  ['count', async () => (await import('./commands/listing/count.js')).count],
  ['find', async () => (await import('./commands/listing/find.js')).find],
  ['txn', async () => (await import('./commands/transactions/txn.js')).txn],
  ['watch', async () => (await import('./commands/watching/watch.js')).watch],
  ['import', async () => (await import('./commands/import-export/import.js')).importCommand],
  ['export', async () => (await import('./commands/import-export/export.js')).exportCommand],
  ['move-in', async () => (await import('./commands/import-export/move-in.js')).moveInCommand],
];

const leaseCommands: readonly CommandEntry[] = [
  ['lock', async () => (await import('./commands/locks/lock.js')).lock],
  ['elect', async () => (await import('./commands/locks/elect.js')).elect],
  ['lease', async () => (await import('./commands/lease.js')).lease],
];

const bucketCommands: readonly CommandEntry[] = [
  ['bucket', async () => (await import('./commands/bucket.js')).bucket],
  ['mirror', async () => (await import('./commands/mirror.js')).mirror],
  ['backup', async () => (await import('./commands/backup.js')).backup],
];

const localClusterCommands: readonly CommandEntry[] = [
  ['up', async () => (await import('./commands/local/up.js')).up],
  ['down', async () => (await import('./commands/local/down.js')).down],
  ['logs', async () => (await import('./commands/local/logs.js')).logs],
];

const partitionTestCommands: readonly CommandEntry[] = [
  ['fault', async () => (await import('./commands/fault.js')).fault],
  ['check', async () => (await import('./commands/monitoring/check.js')).check],
  ['demo', async () => (await import('./commands/local/demo.js')).demo],
];

const monitoringCommands: readonly CommandEntry[] = [
  ['status', async () => (await import('./commands/monitoring/status.js')).status],
  ['ui', async () => (await import('./commands/monitoring/ui.js')).ui],
  ['hot', async () => (await import('./commands/monitoring/hot.js')).hot],
  ['slow', async () => (await import('./commands/monitoring/slow.js')).slow],
  ['metrics', async () => (await import('./commands/monitoring/metrics.js')).metrics],
  ['exporter', async () => (await import('./commands/monitoring/exporter.js')).exporter],
  ['bench', async () => (await import('./commands/monitoring/bench.js')).bench],
];

const adminCommands: readonly CommandEntry[] = [
  ['init', async () => (await import('./commands/setup/init.js')).init],
  ['cluster', async () => (await import('./commands/cluster.js')).cluster],
  ['node', async () => (await import('./commands/node.js')).node],
  ['shard', async () => (await import('./commands/shard.js')).shard],
  ['ring', async () => (await import('./commands/ring.js')).ring],
  ['autoscale', async () => (await import('./commands/scaling/autoscale.js')).autoscale],
];

/**
 * Command aliases. Each command also declares its own for the help; this table resolves an alias before any command is
 * loaded.
 */
export const commandAliases: ReadonlyMap<string, string> = new Map([
  ['set', 'put'],
  ['rm', 'del'],
  ['delete', 'del'],
  ['ls', 'scan'],
]);

/**
 * The single-key operations whose commands are generated from their descriptions. Lease operations are left out, and so
 * are conditional operations, which are options of other commands.
 */
export const generatedCommandNames = operationNames.filter((name) => {
  const { condition, isLeaseOperation }: CatalogueEntry = operations[name];
  return (
    condition === undefined && isLeaseOperation !== true && !keyCommands.some(([commandName]) => commandName === name)
  );
});

const generatedEntries = (isLeaderless: boolean): readonly CommandEntry[] =>
  generatedCommandNames
    .filter((name) => ((operations[name] as CatalogueEntry).isLeaderlessOnly === true) === isLeaderless)
    .map((name) => [name, async () => (await import('./commands/keys/generated-command.js')).generateCommand(name)]);

const groups: readonly (readonly [title: string, entries: readonly CommandEntry[]])[] = [
  ['Keys', [...keyCommands, ...generatedEntries(false)]],
  ['Many keys', multiKeyCommands],
  ['Leaderless data', generatedEntries(true)],
  ['Locks and leases', leaseCommands],
  ['A cluster on this machine', localClusterCommands],
  ['Partition testing', partitionTestCommands],
  ['Monitoring', monitoringCommands],
  ['Administration', [...bucketCommands, ...adminCommands]],
];

export const helpGroups: readonly HelpGroup[] = groups.map(([title, entries]) => ({
  title,
  names: entries.map(([name]) => name),
}));

const catalogue: ReadonlyMap<string, CommandLoader> = new Map(groups.flatMap(([, entries]) => entries));

export const isCommand = (commandName: string): boolean =>
  catalogue.has(commandName) || commandAliases.has(commandName);

/**
 * Loads the command that the first argument names. If it names none, loads all commands, because help, completion and
 * suggestions for unknown commands need all of them.
 */
export async function loadCommands(firstArgument: string | undefined): Promise<readonly CliCommand[]> {
  const namedLoader = catalogue.get(commandAliases.get(firstArgument ?? '') ?? firstArgument ?? '');
  const loaders = namedLoader === undefined ? [...catalogue.values()] : [namedLoader];
  return Promise.all(loaders.map((load) => load()));
}
