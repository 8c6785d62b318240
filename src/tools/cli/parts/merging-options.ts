/** What commands on keys take and tell beside the rest where the bucket is leaderless. */
import { type ShownBytes, shownBytes } from '../../../base/index.js';
import { counted, parseCount } from '../../../base/text/index.js';
import type { Merged, ReadOptions, WriteOptions } from '../../../client/direct/index.js';
import { type Arguments, optionalFlag, optionalText } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';

/** They mean nothing to other buckets: no variable gives them. */
export const typedMerging = ['field', 'context', 'write-quorum', 'strict'];

const withCommon = (parser: Argv): Argv =>
  parser
    .option('field', { type: 'string', requiresArg: true, describe: 'Leaderless: the field of a map that is meant' })
    .option('strict', { type: 'boolean', describe: "Leaderless: fewer of the key's own replicas are an error" });

export const withMergingReads = withCommon;

export const withMergingWrites = (parser: Argv): Argv =>
  withCommon(parser)
    .option('context', {
      type: 'string',
      requiresArg: true,
      describe: 'Leaderless: replace what an answer with this context showed, and nothing else',
    })
    .option('write-quorum', {
      alias: 'W',
      type: 'string',
      requiresArg: true,
      describe: 'Leaderless: nodes that have it before it is answered [default: as the bucket]',
    });

export function mergingReads(context: Context, args: Arguments): Pick<ReadOptions, 'field' | 'strict'> {
  const field = optionalText(args, 'field');
  const strict = optionalFlag(args, 'strict');
  return {
    ...(field === undefined ? {} : { field: context.key(field) }),
    ...(strict === undefined ? {} : { strict }),
  };
}

export function mergingWrites(context: Context, args: Arguments): WriteOptions {
  const seen = optionalText(args, 'context');
  const quorum = optionalText(args, 'writeQuorum');
  return {
    ...mergingReads(context, args),
    ...(seen === undefined ? {} : { context: seen }),
    ...(quorum === undefined ? {} : { writeQuorum: parseCount(quorum, '--write-quorum', 1) }),
  };
}

/** What JSON has of a write: its revision, or what a leaderless bucket says in its place. */
export const writtenFields = ({
  revision,
  context,
  copies,
  quorum,
}: Partial<Merged> & { readonly revision?: number }): object =>
  context === undefined ? { revision } : { context, copies, quorum };

/** The same for people. */
export const writtenWords = ({ revision, copies }: Partial<Merged> & { readonly revision: number }): string =>
  copies === undefined ? `revision ${revision}` : `on ${counted(copies, 'node')}`;

/** Who is not told would take it for as safe as any other write, or as sure as any other read. */
export function warnIfMissed(
  context: Context,
  { quorum, copies }: Partial<Merged>,
  done: 'stored on' | 'answered by',
): void {
  if (quorum !== 'missed' || context.args.output === 'json') return;
  context.io.err.write(
    `kvctl: quorum missed: ${done} ${counted(copies ?? 0, 'node')}, too few of the key's own replicas\n`,
  );
}

export const siblingFields = (siblings: readonly Buffer[] | undefined): object =>
  siblings === undefined ? {} : { siblings: listed(siblings) };

/** Each as text, or as `{base64}` where it is none, as nodes write lists. */
export const listed = (values: readonly Buffer[]): readonly ShownBytes[] => values.map(shownBytes);
