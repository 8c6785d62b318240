/** The output of `kvctl init --refresh`: the permissions that each user gained and lost. */
import { join } from 'node:path';
import { pluralize, shellQuote } from '../../../../base/text/index.js';
import {
  isMultiBucketTxnSubject,
  type RefreshedUser,
  type RefreshResult,
  usersFileOf,
} from '../../../security/index.js';
import type { Context } from '../../frame/context.js';
import { printTransactionLimits, reloadInstructions } from './reload-instructions.js';

/** The subjects of transactions over several buckets are only counted, because there may be thousands. */
function describeSubjects(subjects: readonly string[], prefix: string): string {
  const plainSubjects = subjects.filter((subject) => !isMultiBucketTxnSubject(subject, prefix));
  const scopeSubjectCount = subjects.length - plainSubjects.length;
  const scopeSummary =
    scopeSubjectCount === 0 ? [] : [`${pluralize(scopeSubjectCount, 'subject')} of transactions over several buckets`];
  return [plainSubjects.join(' '), ...scopeSummary].filter((text) => text !== '').join(', and ');
}

const permissionChangeLines = (
  { name, added: { publish, subscribe }, removed }: RefreshedUser,
  prefix: string,
): readonly string[] => [
  ...(removed.publish.length === 0 ? [] : [`  ${name} no longer has the wildcards: ${removed.publish.join(' ')}`]),
  ...(publish.length === 0 ? [] : [`  ${name} may also publish to: ${describeSubjects(publish, prefix)}`]),
  ...(subscribe.length === 0 ? [] : [`  ${name} may also subscribe to: ${subscribe.join(' ')}`]),
];

export async function printPermissionRefresh(context: Context, refreshed: RefreshResult): Promise<void> {
  const { io } = context;
  const { directory, files, users, state, unsafeSubjects } = refreshed;
  const { hint, next, notes } = reloadInstructions(context, { directory, state, users, restartReason: undefined });
  const hasChanged = files.length > 0;
  for (const { name, problem } of users) {
    if (problem !== undefined) io.err.write(`note: ${name} may lack permissions: ${problem}\n`);
  }
  printTransactionLimits(io, state);
  for (const subject of unsafeSubjects) {
    io.err.write(
      `warning: ${usersFileOf(state)} still has ${subject}, which allows writes to every bucket. Edit the file, and replace that wildcard with the subjects that the login needs\n`,
    );
  }
  const path = shellQuote(join(directory, usersFileOf(state)));
  const lines = hasChanged
    ? [
        `wrote ${path}:`,
        ...users.flatMap((user) => permissionChangeLines(user, state.subjectPrefix)),
        hint,
        ...next.map((command) => `  ${command}`),
        ...notes,
      ]
    : [`nothing to change in ${path}: its permissions are up to date`];
  await context.print(
    { directory, files, users, unsafeSubjects, ...(hasChanged ? { next, notes } : { next: [], notes: [] }) },
    `${lines.join('\n')}\n`,
  );
}
