/** What nodes tell each other about the receiver of JetStream writes (docs/internals/protocol.md). */
import { isNodeId, type NodeId } from '../../../base/index.js';
import {
  isBoolean,
  isNonNegativeInteger,
  isText,
  optional,
  parseRequest,
  required,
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

const node = required('a node id', (value) => isText(value) && isNodeId(value as string));
const optionalText = optional('a string', isText);
const epoch = optional('a non-negative integer', isNonNegativeInteger);
const stepChecks = { node, epoch: required('a non-negative integer', isNonNegativeInteger) };
const messageChecks = {
  report: {
    node,
    subjects: required('a list of subjects', (value) => Array.isArray(value) && value.every(isText)),
    isEligible: required('true or false', isBoolean),
    epoch,
    replaces: epoch,
    isEstablished: optional('true or false', isBoolean),
    server: optionalText,
    successor: optionalText,
  },
  invite: stepChecks,
  forward: stepChecks,
  release: stepChecks,
};

export const encodeReceiverMessage = (message: ReceiverReport | HandOverStep): Buffer =>
  Buffer.from(JSON.stringify(message));

/** Returns undefined if the payload is empty or malformed. */
export function decodeReceiverMessage(payload: Buffer): ReceiverReport | HandOverStep | undefined {
  if (payload.length === 0) return undefined;
  try {
    return parseRequest(payload, 'a receiver message', messageChecks, () => false) as unknown as
      | ReceiverReport
      | HandOverStep;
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
