/** What nodes tell each other about the receiver of JetStream writes (docs/internals/protocol.md). */
import { isNodeId, type NodeId } from '../../../base/index.js';
import {
  isNonNegativeInteger,
  isText,
  listOf,
  optional,
  optionalFlag,
  parseRequest,
  required,
  requiredFlag,
  type ValueCheck,
} from '../../../protocol/wire/index.js';

/** A node's state. Every node sends it to the receivers, which respond with their own. */
export type ReceiverReport = {
  readonly op: 'report';
  readonly node: NodeId;
  /** The subjects of the writes that the node is configured to serve. */
  readonly subjects: readonly string[];
  /** Whether the node would take over. */
  readonly isEligible: boolean;
  /** This field and those below are present if the node is a receiver. */
  readonly epoch?: number;
  /** The epoch that it has taken over in a hand-over. */
  readonly replaces?: number | undefined;
  /** Whether it has fenced a shard. */
  readonly isEstablished?: boolean;
  readonly server?: string | undefined;
  readonly successor?: NodeId | undefined;
};

/** A step of the hand-over of `epoch`. The receiver sends `invite`, and its successor the others. */
export type HandOverStep = {
  readonly op: 'invite' | 'forward' | 'release';
  readonly node: NodeId;
  readonly epoch: number;
};

const node = required('a node id', (value): value is NodeId => isText(value) && isNodeId(value));
const epoch = optional('a non-negative integer', isNonNegativeInteger);
const reportFields = {
  node,
  subjects: required('a list of subjects', listOf(isText)),
  isEligible: requiredFlag,
  epoch,
  replaces: epoch,
  isEstablished: optionalFlag,
  server: optional('a string', isText),
  successor: optional('a string', isText as ValueCheck<NodeId>),
};
const step = { fields: { node, epoch: required('a non-negative integer', isNonNegativeInteger) } };
const operations = { report: { fields: reportFields }, invite: step, forward: step, release: step };

export const encodeReceiverMessage = (message: ReceiverReport | HandOverStep): Buffer =>
  Buffer.from(JSON.stringify(message));

/** Returns undefined if the payload is empty or malformed. */
export function decodeReceiverMessage(payload: Buffer): ReceiverReport | HandOverStep | undefined {
  if (payload.length === 0) return undefined;
  try {
    return parseRequest(payload, 'a receiver message', operations);
  } catch {
    return undefined;
  }
}

/** Whether two receivers compete, as opposed to being in a hand-over. */
export const areRivals = (a: ReceiverReport, b: ReceiverReport): boolean =>
  a.replaces !== b.epoch && b.replaces !== a.epoch;

/** Decides which of two receivers stays. One that has reached no shard, as in a minority, must not disturb the other. */
export function outranks(a: ReceiverReport, b: ReceiverReport): boolean {
  const comparison = Number(a.isEstablished) - Number(b.isEstablished) || (a.epoch ?? 0) - (b.epoch ?? 0);
  return comparison === 0 ? a.node > b.node : comparison > 0;
}
