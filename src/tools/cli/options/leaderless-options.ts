/** The additional options and output of key commands for leaderless buckets. */
import { type JsonBytes, toJsonBytes } from '../../../base/index.js';
import { parseCount, pluralize } from '../../../base/text/index.js';
import type { Merged, ReadOptions, WriteOptions } from '../../../client/core/index.js';
import { type Arguments, optionalFlagArg, optionalStringArg } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';

/** These options are never read from the environment, because they apply only to leaderless buckets. */
export const leaderlessOptionNames = ['field', 'context', 'write-quorum', 'strict'];

const withLeaderlessOptions = (parser: Argv): Argv =>
  parser
    .option('field', { type: 'string', requiresArg: true, describe: 'Leaderless: the map field to operate on' })
    .option('strict', {
      type: 'boolean',
      describe: "Leaderless: strict quorum; fail if too few of the key's own replicas respond",
    });

export const withLeaderlessReadOptions = withLeaderlessOptions;

export const withLeaderlessWriteOptions = (parser: Argv): Argv =>
  withLeaderlessOptions(parser)
    .option('context', {
      type: 'string',
      requiresArg: true,
      describe: 'Leaderless: causal context from a read; replaces only the values that the read returned',
    })
    .option('write-quorum', {
      alias: 'W',
      type: 'string',
      requiresArg: true,
      describe: 'Leaderless: replicas that must acknowledge the write [default: set by the bucket]',
    });

export function leaderlessReadOptions(context: Context, args: Arguments): Pick<ReadOptions, 'field' | 'strict'> {
  const field = optionalStringArg(args, 'field');
  const strict = optionalFlagArg(args, 'strict');
  return {
    ...(field === undefined ? {} : { field: context.parseKey(field) }),
    ...(strict === undefined ? {} : { strict }),
  };
}

export function leaderlessWriteOptions(context: Context, args: Arguments): WriteOptions {
  const causalContext = optionalStringArg(args, 'context');
  const quorum = optionalStringArg(args, 'writeQuorum');
  return {
    ...leaderlessReadOptions(context, args),
    ...(causalContext === undefined ? {} : { context: causalContext }),
    ...(quorum === undefined ? {} : { writeQuorum: parseCount(quorum, '--write-quorum', 1) }),
  };
}

/**
 * The result of a write in JSON output: its revision or, for a leaderless bucket, its causal context, replica count and
 * quorum.
 */
export const writeResultFields = ({
  revision,
  context,
  copies,
  quorum,
}: Partial<Merged> & { readonly revision?: number }): object =>
  context === undefined ? { revision } : { context, copies, quorum };

/** The result of a write in text output. */
export const writeResultText = ({ revision, copies }: Partial<Merged> & { readonly revision: number }): string =>
  copies === undefined ? `revision ${revision}` : `on ${pluralize(copies, 'node')}`;

/**
 * Warns about a missed quorum. Otherwise the user would assume the usual durability of a write or freshness of a read.
 */
export function warnIfQuorumMissed(
  context: Context,
  { quorum, copies }: Partial<Merged>,
  action: 'stored on' | 'read from',
): void {
  if (quorum !== 'missed' || context.args.output === 'json') return;
  context.io.err.write(
    `kvctl: quorum missed: ${action} ${pluralize(copies ?? 0, 'node')}, because too few of the key's replicas responded. Check \`kvctl status\`, or use --strict to fail instead\n`,
  );
}

export const siblingFields = (siblings: readonly Buffer[] | undefined): object =>
  siblings === undefined ? {} : { siblings: encodeValues(siblings) };

/** Encodes a list of values as nodes do: each as text, or as `{base64}` if it is not valid UTF-8. */
export const encodeValues = (values: readonly Buffer[]): readonly JsonBytes[] => values.map(toJsonBytes);
