/** The output of `kvctl init --refresh`: the permissions that each user gained and lost. */
import { join } from 'node:path';
import { counted, shellWord } from '../../../base/text/index.js';
import { fileNames, isScopeSubject, type Refreshed, type RefreshedUser } from '../../security/index.js';
import { json, write } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import { reloadInstructions } from './reload-instructions.js';
import { noteTransactionLimits } from './transaction-limits.js';

/** The subjects of transactions over several buckets are only counted, because there may be thousands. */
function inWords(subjects: readonly string[], prefix: string): string {
  const listed = subjects.filter((subject) => !isScopeSubject(subject, prefix));
  const scopes = subjects.length - listed.length;
  const rest = scopes === 0 ? [] : [`${counted(scopes, 'subject')} of transactions over several buckets`];
  return [listed.join(' '), ...rest].filter((words) => words !== '').join(', and ');
}

const linesOf = (
  { name, added: { publish, subscribe }, removed }: RefreshedUser,
  prefix: string,
): readonly string[] => [
  ...(removed.publish.length === 0 ? [] : [`  ${name} no longer has the wildcards: ${removed.publish.join(' ')}`]),
  ...(publish.length === 0 ? [] : [`  ${name} may also publish to: ${inWords(publish, prefix)}`]),
  ...(subscribe.length === 0 ? [] : [`  ${name} may also subscribe to: ${subscribe.join(' ')}`]),
];

export async function reportRefreshed(context: Context, refreshed: Refreshed): Promise<void> {
  const { io, args } = context;
  const { directory, files, users, state, unsafeSubjects } = refreshed;
  const { hint, next, notes } = reloadInstructions(context, { directory, state, needsRestart: false });
  const hasChanged = files.length > 0;
  for (const { name, problem } of users) {
    if (problem !== undefined) io.err.write(`note: ${name} may lack permissions: ${problem}\n`);
  }
  noteTransactionLimits(io, state);
  for (const subject of unsafeSubjects) {
    io.err.write(
      `warning: ${fileNames.server} still has ${subject}, which allows writes to every bucket. Edit the file, and replace that wildcard with the subjects that the login needs\n`,
    );
  }
  if (args.output === 'json') {
    await write(io.out, json({ directory, files, users, unsafeSubjects, next: hasChanged ? next : [] }));
    return;
  }
  const path = shellWord(join(directory, fileNames.server));
  const lines = hasChanged
    ? [
        `wrote ${path}:`,
        ...users.flatMap((user) => linesOf(user, state.subjectPrefix)),
        hint,
        ...next.map((command) => `  ${command}`),
        ...notes,
      ]
    : [`nothing to change in ${path}: its permissions are up to date`];
  await write(io.out, `${lines.join('\n')}\n`);
}
