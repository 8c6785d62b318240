/**
 * The operations that need a feature level, because a node of an older release would misread them. A node refuses them
 * with BUSY until its map has that level, and the direct client refuses a program's calls with CONFIG.
 */
import { type Feature, newestFeatureLevel, supports } from '../../base/index.js';
import { isExistingLeaseOperation, type Operation, OperationKind } from '../wire/index.js';
import { writeFlagOptions } from './request-options.js';

type LevelRequirement = {
  readonly feature: Feature;
  readonly appliesTo: (operation: Operation, isLeaderless: boolean) => boolean;
  /** Precedes "requires feature level" in a node's refusal. Without it, a node of this release serves the operation. */
  readonly subject?: string;
  /** Follows "is needed" in the client's refusal. Without it, the client leaves the refusal to the node. */
  readonly purpose?: string;
};

const hasKind =
  (...kinds: readonly OperationKind[]) =>
  ({ kind }: Operation): boolean =>
    kinds.includes(kind);

export const usesLeases = ({ kind, lease }: Operation): boolean =>
  lease !== undefined || kind === OperationKind.GrantLease || isExistingLeaseOperation(kind);

const requirements: readonly LevelRequirement[] = [
  {
    feature: 'oldValues',
    appliesTo: ({ maxOldValueBytes }) => maxOldValueBytes > 0,
    subject: 'returning the old value',
    purpose: 'to return the previous value of a key',
  },
  { feature: 'history', appliesTo: hasKind(OperationKind.Purge), subject: 'a purge' },
  { feature: 'history', appliesTo: hasKind(OperationKind.History), purpose: 'to read versions of a value' },
  { feature: 'leases', appliesTo: usesLeases, subject: 'a lease', purpose: 'for leases' },
  // A node without leases knows none of the later kinds either.
  { feature: 'leases', appliesTo: ({ kind }) => kind >= OperationKind.Restore, purpose: 'at least' },
  { feature: 'backups', appliesTo: hasKind(OperationKind.Restore), subject: 'a restore' },
  {
    feature: 'keyPages',
    appliesTo: hasKind(OperationKind.PutPage, OperationKind.RestorePage),
    subject: 'a bulk write',
  },
  {
    feature: 'edits',
    appliesTo: hasKind(OperationKind.Edit),
    subject: 'an edit',
    purpose: 'to change several members or fields in one write',
  },
  ...writeFlagOptions.map(({ feature, wireField, action, name }) => ({
    feature,
    appliesTo: (operation: Operation) => operation[wireField] === true,
    subject: action,
    purpose: `for ${name}`,
  })),
  {
    feature: 'transactions',
    appliesTo: hasKind(OperationKind.Transaction, OperationKind.Decision),
    subject: 'a transaction',
  },
  { feature: 'writeStamps', appliesTo: ({ stamp }) => stamp !== undefined, subject: 'ordering JetStream writes' },
  {
    feature: 'callOrder',
    appliesTo: ({ callSequence }, isLeaderless) => Boolean(callSequence) && !isLeaderless,
    subject: 'keeping the order of calls',
  },
  { feature: 'applicationSessions', appliesTo: ({ ackedBelow }) => Boolean(ackedBelow), subject: 'a session' },
];

const unmetByLevel = Array.from({ length: newestFeatureLevel }, (_, level) =>
  requirements.filter(({ feature }) => !supports(level, feature)),
);

/**
 * The first requirement of the operation that a cluster at this level does not meet, among those that have the given text.
 * Hot path: after an upgrade there is none to look at, and nothing is allocated.
 */
export function unmetRequirementOf(
  operation: Operation,
  level: number,
  text: 'subject' | 'purpose',
  isLeaderless = false,
): { readonly feature: Feature; readonly text: string } | undefined {
  const unmet = unmetByLevel[level];
  if (unmet === undefined) return undefined;
  for (let index = 0; index < unmet.length; index++) {
    const row = unmet[index] as LevelRequirement;
    const wording = row[text];
    if (wording !== undefined && row.appliesTo(operation, isLeaderless)) return { feature: row.feature, text: wording };
  }
  return undefined;
}

/**
 * In the raw response to `exists`: the cluster has the feature level for the option `keepLifetime`. A `get` with this
 * header asks the same, and reads nothing.
 */
export const keepsLifetimesHeader = 'Ringraft-Keeps-Lifetimes';
