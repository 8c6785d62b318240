/** Describes operations in words, for violation messages and timelines. */
import { assertNever } from '../../../src/base/index.js';
import type { Call, Locking, Operation, Outcome, RecordedWatchEvent } from './operation.js';

const maxValueLength = 28;

/** Shortens a long value by cutting out its middle. */
export function short(text: string, most = maxValueLength): string {
  if (text.length <= most) return text;
  const kept = Math.max(2, most - 1);
  return `${text.slice(0, Math.ceil(kept / 2))}…${text.slice(text.length - Math.floor(kept / 2))}`;
}

/** The key without its hash tag. */
export const keyName = (key: string): string => key.replace(/\{[^}]*\}/, '');

export function callInWords(call: Operation['call']): string {
  switch (call.op) {
    case 'get':
      return call.available === true ? `read (${call.level}, available)` : `read (${call.level})`;
    case 'put':
      return putInWords(call);
    case 'delete':
      return 'delete';
    case 'incr':
      return `incr ${call.by}`;
    case 'append':
      return `append ${short(call.value)}`;
    case 'hear':
      return heardInWords(call);
    case 'transact':
      return call.what;
    case 'together':
      return 'read together';
    case 'lock':
    case 'hold':
    case 'guard':
      return lockingInWords(call);
    default:
      return assertNever(call, 'call');
  }
}

function lockingInWords(call: Locking): string {
  if (call.op === 'lock') return `lock for ${call.ttlMs} ms`;
  if (call.op === 'hold') return `holds #${call.fencing}`;
  return `${call.what} ${call.number} as #${call.fencing}`;
}

function heardInWords({ what, value = '', isFresh }: RecordedWatchEvent): string {
  if (what === 'put') return `hears put ${short(value)}`;
  if (what === 'caughtUp') return isFresh === true ? 'has all from before' : 'caught up';
  return {
    begin: 'begins',
    goOn: 'goes on',
    del: 'hears delete',
    expire: 'hears expire',
    reset: 'reset',
    last: 'at last',
  }[what];
}

function putInWords(call: Extract<Call, { op: 'put' }>): string {
  const value = short(call.value);
  if (call.ifAbsent === true) return `cas absent → ${value}`;
  if (call.ifValue !== undefined) return `cas ${short(call.ifValue)} → ${value}`;
  if (call.ifRevision !== undefined) return `cas #${call.ifRevision} → ${value}`;
  return call.ttlMs === undefined ? `put ${value}` : `put ${value} for ${call.ttlMs} ms`;
}

export function outcomeInWords({ op }: Operation['call'], outcome: Outcome): string {
  switch (outcome.kind) {
    case 'ok':
      if (op === 'get') return answerInWords(outcome);
      if (op === 'hear') return outcome.revision === 0 ? '' : `#${outcome.revision}`;
      if (op === 'lock') return `#${outcome.revision}`;
      if (op === 'delete') return outcome.found === false ? 'not there' : 'ok';
      return outcome.number === undefined ? 'ok' : String(outcome.number);
    case 'refused':
      return 'refused';
    case 'failed':
      return `failed ${outcome.code}`;
    case 'unknown':
      return `unknown ${outcome.code}`;
    default:
      return assertNever(outcome, 'outcome');
  }
}

function answerInWords({ value, level, maybeStale }: Extract<Outcome, { kind: 'ok' }>): string {
  const seen = value === null || value === undefined ? 'absent' : short(value);
  return maybeStale === true ? `${seen} (${level}, maybe stale)` : seen;
}

export function inWords({ call, outcome }: Operation): string {
  const came = outcomeInWords(call, outcome);
  return call.op === 'hear' && came === '' ? callInWords(call) : `${callInWords(call)}: ${came}`;
}

export const seconds = (ms: number): string => `${(ms / 1000).toFixed(3)} s`;

export const count = (n: number, one: string, many = `${one}s`): string => `${n} ${n === 1 ? one : many}`;
