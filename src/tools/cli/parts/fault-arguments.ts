/** Parses the arguments of the `kvctl fault` commands. */
import { RingraftError } from '../../../base/index.js';
import { parseByteRate, parseDuration } from '../../../base/text/index.js';
import type { FaultSpec } from '../../faults/index.js';

const wrong = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

/** Parses `n1,n2 | n3,n4,n5`. Nodes that are not named form one more group. */
export function parseGroups(words: readonly string[], nodes: readonly string[]): readonly (readonly string[])[] {
  const groups = words
    .flatMap((word) => word.split('|'))
    .map((group) => group.split(',').map((node) => node.trim()))
    .map((group) => group.filter((node) => node !== ''))
    .filter((group) => group.length > 0);
  const named = groups.flat();
  const twice = named.find((node, at) => named.indexOf(node) < at);
  if (twice !== undefined) throw wrong(`node ${twice} is named twice. Put each node in one group`);
  const rest = nodes.filter((node) => !named.includes(node));
  const all = rest.length > 0 ? [...groups, rest] : groups;
  if (all.length < 2) throw wrong('a split requires at least two groups, such as "n1,n2 | n3,n4,n5"');
  return all;
}

/** Parses `n1 -> n2`, given as one argument or several. */
export function parseDirection(words: readonly string[]): readonly [string, string] {
  const [from, to, ...more] = words
    .flatMap((word) => word.split(/->|\s+/))
    .filter((word) => word !== '' && word !== '-');
  if (from === undefined || to === undefined || more.length > 0)
    throw wrong('the direction must name two nodes, such as "n1 -> n2"');
  return [from, to];
}

/** Parses `20%` or `0.2`. */
export function parseShare(text: string): number {
  const match = /^(\d+(?:\.\d+)?)\s*(%)?$/.exec(text.trim());
  const share = match === null ? Number.NaN : Number(match[1]) / (match[2] === undefined ? 1 : 100);
  if (!(share >= 0 && share < 1)) throw wrong(`the loss must be from 0% to 99%, not ${text}`);
  return share;
}

/** Parses `50ms`, or `50ms±20ms` with jitter. `+-` may replace `±`. */
export function parseDelay(text: string): { readonly delayMs: number; readonly jitterMs: number } {
  const [delay = '', jitter] = text.split(/±|\+-|\+\/-/);
  const [delayMs, jitterMs] = [parseDuration(delay, 0), jitter === undefined ? 0 : parseDuration(jitter, 0)];
  if (jitterMs > delayMs) throw wrong(`invalid delay ${text}: the jitter must not exceed the delay`);
  return { delayMs, jitterMs };
}

/** Parses a rate such as `64KiB`, in bytes per second. */
export function parseRate(text: string): number {
  const bytes = parseByteRate(text);
  if (bytes < 1)
    throw wrong(`the rate must be at least 1 byte per second, not ${text}. To block a link, use the fault split`);
  return bytes;
}

/** Parses `+1h` or `-90s`. */
export function parseOffset(text: string): number {
  const match = /^([+-]?)(.+)$/.exec(text.trim());
  const ms = parseDuration(match?.[2] ?? '');
  return match?.[1] === '-' ? -ms : ms;
}

/** Returns the shard id in `leader-of:7`, or undefined for a plain node name. */
export function leaderOf(word: string): number | undefined {
  const match = /^leader-of:(\d+)$/.exec(word);
  return match === null ? undefined : Number(match[1]);
}

/** Describes to the user how to undo the fault. */
export function undoText(spec: FaultSpec, id: string): string {
  return spec.kind === 'reset' ? 'nothing: the nodes reconnect automatically' : `kvctl fault heal ${id}`;
}
