/** Turns the failure of a command into an error message and an exit code. */
import { isDiskFullError, isRingraftError, messageOf, type RingraftError } from '../../../base/index.js';
import { requestOptions } from '../../../protocol/operations/index.js';
import { discoverySubject } from '../../../protocol/wire/index.js';
import { bucketOperations } from '../../security/index.js';
import { escapeKeepingLines, exitCodeOf, exitCodes, type Io, json } from '../../terminal/index.js';

export class UsageError extends Error {}

/** A fault of this machine, which no error code of the cluster describes. */
export class SetupError extends Error {}

export const operandAdvice = 'If it is an argument, put it after --';

/** It precedes the cause, because it decides what the user may do next. */
export const unknownOutcomePrefix = 'outcome unknown (it may have taken effect, or may still do so): ';

/** Every running node of a cluster listens on it. */
const anyMapSubject = /^_kv\.[^.]+\.map$/;

/** Whether NATS has reported that no node of the cluster listens. */
export const isClusterSilent = (error: RingraftError): boolean =>
  isRingraftError(error.cause, 'UNREACHABLE') &&
  error.cause.fields.noResponders === true &&
  anyMapSubject.test(String(error.fields.subject));

const foundingNote = 'A new cluster starts only when all its founding nodes run; their logs name the missing ones';

/**
 * For an unknown bucket, node or shard, suggests the command that lists the existing ones. An application that is denied
 * the bucket `default` has probably not named its own.
 */
function adviceFor(error: RingraftError): string {
  if (deniedBucketOf(error) === 'default') return '; to use another bucket, pass -b NAME';
  if (error.fields.isLoginMissing === true) return '; put one into the URL, or into the file that you pass with -c';
  if (error.fields.isApplication === true) return '; an administrator can create it with `kvctl bucket create`';
  if (error.fields.missingFounders !== undefined) return '';
  if (error.code === 'UNREACHABLE' && error.fields.subject === discoverySubject) return `. ${foundingNote}`;
  if (isClusterSilent(error))
    return `. Check that kvd is running and uses this NATS server and account. ${foundingNote}`;
  const missingKind = error.fields.missing;
  return missingKind === 'bucket' || missingKind === 'node' || missingKind === 'shard'
    ? `; \`kvctl ${missingKind} ls\` lists the ${missingKind}s`
    : '';
}

const noConditionsMessage =
  'a leaderless bucket cannot check a condition, because no node sees every write. To replace only the values that you have read, pass the context from `kvctl get KEY -o json` to `kvctl put --context`';

/** A leaderless bucket refuses an option under its name in the API, which the user has not typed. */
export function leaderlessRefusalText({ message }: RingraftError): string | undefined {
  const option = requestOptions.find(({ name, leaderlessRefusal }) => message === `${name} ${leaderlessRefusal}`);
  if (option?.isCondition) return noConditionsMessage;
  return option?.flag && `--${option.flag.name} ${option.leaderlessExplanation ?? option.leaderlessRefusal}`;
}

const errnoMessages: Readonly<Record<string, string>> = {
  EACCES: 'permission denied',
  EPERM: 'operation not permitted',
  EROFS: 'the file system is read-only',
  ENOENT: 'no such file or directory',
  ENOTDIR: 'a part of the path is not a directory',
  EISDIR: 'it is a directory',
  EMFILE: 'too many open files; raise the limit with ulimit -n',
  ENFILE: 'too many open files in the system; raise fs.file-max',
};

/** Describes a file system error of the operating system in plain words. Returns undefined for other errors. */
function describeSystemError(error: unknown): string | undefined {
  const { code = '', syscall, path } = error as Partial<NodeJS.ErrnoException>;
  const reason = isDiskFullError(error) ? 'the disk is full, or a disk quota is used up' : errnoMessages[code];
  // For a failed spawn, Node already includes the program's path in `syscall`.
  const operation = path === undefined || syscall === `spawn ${path}` ? syscall : `${syscall} ${path}`;
  return reason === undefined || syscall === undefined ? undefined : `cannot ${operation}: ${reason} (${code})`;
}

export function reportFailure(error: unknown, io: Io, wantsJson: boolean): number {
  if (io.signal.aborted) return exitCodes.interrupted;
  if (isRingraftError(error)) {
    const { code, happened } = error;
    const message = withExplainedDenial(error);
    // With `isPartlyStored`, the failed step of an import certainly had no effect; `happened` is `unknown` only because
    // of the import's earlier writes.
    const isPartlyStored = error.fields.isPartlyStored === true;
    const prefix = happened === 'unknown' && !isPartlyStored ? unknownOutcomePrefix : '';
    const suffix = isPartlyStored ? ' (the records stored so far remain)' : '';
    const text = `${prefix}${escapeKeepingLines(leaderlessRefusalText(error) ?? message)}${suffix}`;
    if (wantsJson) io.err.write(json({ error: { code, message, happened } }));
    else io.err.write(`kvctl: ${code}: ${text}${adviceFor(error)}\n`);
    return exitCodeOf(error);
  }
  if (error instanceof UsageError) {
    io.err.write(`kvctl: ${escapeKeepingLines(messageOf(error))}\n`);
    return exitCodes.usage;
  }
  const systemMessage = error instanceof SetupError ? error.message : describeSystemError(error);
  if (systemMessage !== undefined) {
    io.err.write(`kvctl: ${escapeKeepingLines(systemMessage)}\n`);
    return exitCodes.error;
  }
  io.err.write(
    `kvctl: unexpected error, probably a bug: ${escapeKeepingLines(String(error instanceof Error ? error.stack : error))}\n`,
  );
  return exitCodes.error;
}

/** Matches a public subject, with its bucket. Internal subjects begin with `_`, and those of NATS with `$`. */
const publicSubject = new RegExp(`^[^_$].*?\\.(?:${bucketOperations.join('|')})\\.([\\w-]+)`);

/** The subject that NATS has denied. A command may have wrapped the error of its request. */
function deniedSubjectOf(error: unknown): string | undefined {
  return isRingraftError(error, 'DENIED') ? (error.fields.subject ?? deniedSubjectOf(error.cause)) : undefined;
}

const deniedBucketOf = (error: RingraftError): string | undefined =>
  publicSubject.exec(deniedSubjectOf(error) ?? '')?.[1];

/**
 * Explains a request on a bucket that NATS has denied. NATS checks a subject before any node sees it, so an application
 * cannot tell a mistyped bucket from one that belongs to another application. Returns the error's message, which is
 * unchanged unless it reports such a denial.
 */
function withExplainedDenial(error: RingraftError): string {
  const [subject, bucket] = [deniedSubjectOf(error), deniedBucketOf(error)];
  if (bucket === undefined) return error.message;
  return error.message.replace(
    `NATS refuses this user the publish to ${subject}`,
    () =>
      `bucket "${bucket}" does not exist, or this login has no rights to it or to these keys (NATS denied ${subject})`,
  );
}
