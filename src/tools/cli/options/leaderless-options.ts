/** The additional output of key commands for leaderless buckets. */
import { type JsonBytes, toJsonBytes } from '../../../base/index.js';
import { pluralize } from '../../../base/text/index.js';
import type { Merged } from '../../../protocol/calls/index.js';
import type { Context } from '../frame/context.js';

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
  if (quorum !== 'missed') return;
  context.remark(
    `kvctl: quorum missed: ${action} ${pluralize(copies ?? 0, 'node')}, because too few of the key's replicas responded. Check \`kvctl status\`, or use --strict to fail instead\n`,
  );
}

export const siblingFields = (siblings: readonly Buffer[] | undefined): object =>
  siblings === undefined ? {} : { siblings: encodeValues(siblings) };

/** Encodes a list of values as nodes do: each as text, or as `{base64}` if it is not valid UTF-8. */
export const encodeValues = (values: readonly Buffer[]): readonly JsonBytes[] => values.map(toJsonBytes);
