/** Describes operations in words, for violation messages and timelines. */
import { assertNever } from '../../base/index.js';
import type { LockCall, RecordedOperation, RecordedOutcome, RecordedWatchEvent, SingleKeyCall } from './operation.js';

const maxValueLength = 28;

/** Shortens a long value by cutting out its middle. */
export function abbreviate(text: string, maxLength = maxValueLength): string {
  if (text.length <= maxLength) return text;
  const keptLength = Math.max(2, maxLength - 1);
  return `${text.slice(0, Math.ceil(keptLength / 2))}…${text.slice(text.length - Math.floor(keptLength / 2))}`;
}

/** The key without its hash tag. */
export const keyName = (key: string): string => key.replace(/\{[^}]*\}/, '');

export function describeCall(call: RecordedOperation['call']): string {
  switch (call.op) {
    case 'get':
      return call.available === true ? `read (${call.level}, available)` : `read (${call.level})`;
    case 'put':
      return describePut(call);
    case 'delete':
      return 'delete';
    case 'incr':
      return `incr ${call.by}`;
    case 'append':
      return `append ${abbreviate(call.value)}`;
    case 'hear':
      return describeWatchEvent(call);
    case 'transact':
      return call.what;
    case 'together':
      return 'read together';
    case 'lock':
    case 'hold':
    case 'guard':
      return describeLockCall(call);
    default:
      return assertNever(call, 'call');
  }
}

function describeLockCall(call: LockCall): string {
  if (call.op === 'lock') return `lock for ${call.ttlMs} ms`;
  if (call.op === 'hold') return `holds #${call.fencing}`;
  return `${call.what} ${call.number} as #${call.fencing}`;
}

function describeWatchEvent({ what, value = '', isFresh }: RecordedWatchEvent): string {
  if (what === 'put') return `hears put ${abbreviate(value)}`;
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

function describePut(call: Extract<SingleKeyCall, { op: 'put' }>): string {
  const value = abbreviate(call.value);
  if (call.ifAbsent === true) return `cas absent → ${value}`;
  if (call.ifValue !== undefined) return `cas ${abbreviate(call.ifValue)} → ${value}`;
  if (call.ifRevision !== undefined) return `cas #${call.ifRevision} → ${value}`;
  return call.ttlMs === undefined ? `put ${value}` : `put ${value} for ${call.ttlMs} ms`;
}

export function describeOutcome({ op }: RecordedOperation['call'], outcome: RecordedOutcome): string {
  switch (outcome.kind) {
    case 'ok':
      if (op === 'get') return describeReadResult(outcome);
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

function describeReadResult({ value, level, maybeStale }: Extract<RecordedOutcome, { kind: 'ok' }>): string {
  const valueText = value === null || value === undefined ? 'absent' : abbreviate(value);
  return maybeStale === true ? `${valueText} (${level}, maybe stale)` : valueText;
}

export function describeOperation({ call, outcome }: RecordedOperation): string {
  const outcomeText = describeOutcome(call, outcome);
  return call.op === 'hear' && outcomeText === '' ? describeCall(call) : `${describeCall(call)}: ${outcomeText}`;
}

export const formatSeconds = (ms: number): string => `${(ms / 1000).toFixed(3)} s`;
