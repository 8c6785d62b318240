/** Parses the arguments of the `kvctl fault` commands. */
import { RingraftError } from '../../../../base/index.js';
import { parseByteRate, parseDuration } from '../../../../base/text/index.js';
import type { FaultSpec } from '../../../faults/index.js';

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

/** Parses `n1,n2 | n3,n4,n5`. Nodes that are not named form one more group. */
export function parseGroups(operands: readonly string[], nodes: readonly string[]): readonly (readonly string[])[] {
  const groups = operands
    .flatMap((operand) => operand.split('|'))
    .map((group) => group.split(',').map((node) => node.trim()))
    .map((group) => group.filter((node) => node !== ''))
    .filter((group) => group.length > 0);
  const namedNodes = groups.flat();
  const duplicateNode = namedNodes.find((node, index) => namedNodes.indexOf(node) < index);
  if (duplicateNode !== undefined) throw badRequest(`node ${duplicateNode} is named twice. Put each node in one group`);
  const unnamedNodes = nodes.filter((node) => !namedNodes.includes(node));
  const allGroups = unnamedNodes.length > 0 ? [...groups, unnamedNodes] : groups;
  if (allGroups.length < 2) throw badRequest('a split requires at least two groups, such as "n1,n2 | n3,n4,n5"');
  return allGroups;
}

/** Parses `n1 -> n2`, given as one argument or several. */
export function parseDirection(operands: readonly string[]): readonly [string, string] {
  const [from, to, ...extraNodes] = operands
    .flatMap((operand) => operand.split(/->|\s+/))
    .filter((operand) => operand !== '' && operand !== '-');
  if (from === undefined || to === undefined || extraNodes.length > 0)
    throw badRequest('the direction must name two nodes, such as "n1 -> n2"');
  return [from, to];
}

/** Parses `20%` or `0.2`. */
export function parseLossRate(text: string): number {
  const match = /^(\d+(?:\.\d+)?)\s*(%)?$/.exec(text.trim());
  const lossRate = match === null ? Number.NaN : Number(match[1]) / (match[2] === undefined ? 1 : 100);
  if (!(lossRate >= 0 && lossRate < 1)) throw badRequest(`the loss must be from 0% to 99%, not ${text}`);
  return lossRate;
}

/** Parses `50ms`, or `50ms±20ms` with jitter. `+-` may replace `±`. */
export function parseDelay(text: string): { readonly delayMs: number; readonly jitterMs: number } {
  const [delay = '', jitter] = text.split(/±|\+-|\+\/-/);
  const [delayMs, jitterMs] = [parseDuration(delay, 0), jitter === undefined ? 0 : parseDuration(jitter, 0)];
  if (jitterMs > delayMs) throw badRequest(`invalid delay ${text}: the jitter must not exceed the delay`);
  return { delayMs, jitterMs };
}

/** Parses a rate such as `64KiB`, in bytes per second. */
export function parseRate(text: string): number {
  const bytes = parseByteRate(text);
  if (bytes < 1)
    throw badRequest(`the rate must be at least 1 byte per second, not ${text}. To block a link, use the fault split`);
  return bytes;
}

/** Parses `+1h` or `-90s`. */
export function parseOffset(text: string): number {
  const match = /^([+-]?)(.+)$/.exec(text.trim());
  const ms = parseDuration(match?.[2] ?? '');
  return match?.[1] === '-' ? -ms : ms;
}

/** Returns the shard id in `leader-of:7`, or undefined for a plain node name. */
export function parseLeaderOf(operand: string): number | undefined {
  const match = /^leader-of:(\d+)$/.exec(operand);
  return match === null ? undefined : Number(match[1]);
}

/** Describes to the user how to undo the fault. */
export function undoText(spec: FaultSpec, id: string): string {
  return spec.kind === 'reset' ? 'nothing: the nodes reconnect automatically' : `kvctl fault heal ${id}`;
}
