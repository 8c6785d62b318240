/** kvctl as scripts and people use it: exit codes, JSON, headings. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestCluster } from '../support/cluster.js';
import { until } from '../support/until.js';
import { headingOf, jsonIn, maskKeyResponse, maskState } from './comparison.js';
import { runKvctl } from './programs.js';
import type { Recording } from './recording.js';
import type { Build } from './releases.js';

/** Commands on keys, whose output is compared word for word. */
const keyCommands = [
  'get greeting',
  'put greeting hello',
  'get greeting',
  'get greeting --consistency quorum',
  'cas greeting hello goodbye',
  'cas greeting hello again',
  'put greeting hello --if-absent',
  'incr visits 41',
  'incr greeting',
  'append log one,',
  'touch log --ttl 1h',
  'ttl log',
  'ttl greeting',
  'exists greeting',
  'exists nowhere',
  'mget greeting visits nowhere',
  'scan',
  'scan --prefix g --keys-only',
  'scan --limit 1 --reverse',
  'count',
  'count g',
  'export -',
  'del log',
  'del log',
  'get greeting --nonsense',
  'nonsense',
];

/** Commands on the cluster, whose fields, headings and exit codes are compared. */
const stateCommands = [
  'cluster status',
  // The whole history, because the newest changes alone may be of other kinds than before.
  'cluster history --limit 1000',
  'cluster settings',
  'cluster set maxMoves=3',
  'cluster set maxMoves=0',
  'cluster set nonsense=1',
  'node ls',
  'node ls --wide',
  'node drain n9',
  'node drain n2',
  'shard ls',
  'shard ls --node n2',
  'shard info 3',
  'shard info 99',
  'shard moves',
  'bucket ls',
  'bucket info default',
  'bucket info nowhere',
  'bucket create default',
  'bucket rm nowhere --yes',
  'ring',
  'ring plan --add n4:d',
  'metrics n1',
  'status',
];

/** These fail during an election, and while a node is silent or its disk is slow. */
const steadyStateCommands = new Set(['cluster status', 'cluster set maxMoves=3', 'shard info 3', 'status']);

/** Release 0.6 prints another text for these into a pipe, so only their JSON is compared. */
const jsonOnlyCommands = new Set(['cluster set maxMoves=3', 'bucket ls']);

/** The concurrency of the cluster commands, which do not depend on each other. */
const commandConcurrency = 4;

export async function recordPrograms(
  cluster: TestCluster,
  recording: Recording,
  build: Build,
  bucket: string,
): Promise<void> {
  const run = async (...args: string[]) => {
    const { code, stdout, stderr } = await runKvctl(build, cluster, ['-b', bucket, '-t', '30s', ...args]);
    return { code, printed: stdout.toString(), said: stderr };
  };
  let commandCount = 0;
  for (const command of keyCommands) {
    const { code, printed, said } = await run(...command.split(' '), '-o', 'json');
    const answer = jsonIn(printed) ?? printed;
    recording.add(`kvctl ${++commandCount} ${command}`, maskKeyResponse({ code, answer, said }));
  }
  for (const command of ['get greeting', 'mget greeting visits', 'scan', 'count']) {
    const { code, printed } = await run(...command.split(' '));
    recording.add(`kvctl ${command}, as text`, { code, heading: headingOf(printed) });
  }
  const runWhenSteady = (command: string, ...extraArgs: string[]) =>
    until(`kvctl ${command} meets a steady cluster`, async () => {
      const result = await run(...command.split(' '), ...extraArgs);
      // `node ls` has other columns if the manager takes more than a second.
      const isUnsteady = steadyStateCommands.has(command)
        ? result.code !== 0 || /\b(Degraded|Down):/.test(result.printed)
        : /nodes up\n|"silent"/.test(result.printed);
      if (isUnsteady) throw new Error(result.printed + result.said);
      return result;
    });
  const remainingCommands = [...stateCommands];
  const recordStateCommands = async (): Promise<void> => {
    for (let command = remainingCommands.shift(); command !== undefined; command = remainingCommands.shift()) {
      const { code, printed } = await runWhenSteady(command, '-o', 'json');
      const answer = jsonIn(printed) ?? headingOf(printed);
      recording.add(`kvctl ${command}`, { code, answer: maskState(answer) });
      // A refused command is not run again for its text output.
      if (code !== 0 || jsonOnlyCommands.has(command)) continue;
      const textResult = await runWhenSteady(command);
      recording.add(`kvctl ${command}, as text`, { code: textResult.code, heading: headingOf(textResult.printed) });
    }
  };
  await Promise.all(Array.from({ length: commandConcurrency }, recordStateCommands));
  const path = join(cluster.directory, 'import.ndjson');
  writeFileSync(path, '{"key":"imported","value":"one"}\n');
  recording.add('kvctl import', (await run('import', path)).code);
  recording.add('kvctl get imported', await run('get', 'imported'));
}
