/** Readers for the JSON exports of etcd and Consul. */
import { messageOf } from '../../../base/index.js';
import { decodeText, formatCount, pluralize } from '../../../base/text/index.js';
import { utf8Of } from '../fields.js';
import type { ImportReporter, ParsedRecord, RecordFraming } from '../record.js';
import { errorAtLine, withKey } from '../record-errors.js';
import { consulFields, etcdFields } from './json-kind.js';
import { elementsOf, expectEnd, membersOf, parseRecord } from './json-records.js';
import type { JsonStreamReader, JsonValueText } from './json-text.js';

type Fields = Readonly<Record<string, unknown>>;

export const etcdFrame: RecordFraming = {
  opening: '{"header":{"revision":0},"kvs":[\n',
  separator: ',',
  closing: ']}\n',
};

/** etcd and Consul omit an empty value or write it as null. */
function fromBase64(value: unknown, fieldName: string, line: number): Buffer {
  if (value === undefined || value === null) return Buffer.alloc(0);
  if (typeof value !== 'string') throw errorAtLine(line, `the ${fieldName} must be a base64 string`);
  try {
    return decodeText(value, 'base64', fieldName);
  } catch (cause) {
    throw errorAtLine(line, messageOf(cause));
  }
}

const maxShownFields = 10;
const maxShownNameLength = 40;

/** Returns a function that reports each field beyond `knownFields` once. It says whether the field is such a one. */
function unknownFieldReporter(
  knownFields: readonly string[],
  notify: ImportReporter['notify'],
): (name: string) => boolean {
  const reportedFields = new Set<string>();
  return (name) => {
    if (knownFields.includes(name)) return false;
    if (reportedFields.has(name) || reportedFields.size > maxShownFields) return true;
    reportedFields.add(name);
    notify(
      reportedFields.size > maxShownFields
        ? 'further fields are not imported'
        : `the field ${JSON.stringify(name.slice(0, maxShownNameLength))} is not imported`,
    );
    return true;
  };
}

/** `decodePair` returns the key, and the value in base64. */
const parsePairRecord = (
  jsonValue: JsonValueText,
  decodePair: (fields: Fields) => readonly [key: Buffer, value: unknown],
): ParsedRecord =>
  parseRecord(jsonValue, (row) => {
    const { fields, line } = row;
    const [key, value] = decodePair(fields);
    if (key.length === 0) throw errorAtLine(line, 'the key is missing');
    try {
      return { key, value: fromBase64(value, 'value', line), line, source: row.asJson() };
    } catch (error) {
      throw withKey(key, error);
    }
  });

/**
 * Reads the output of `etcdctl get --prefix "" -w json`. It has no expiry times for leases, so keys with a lease are
 * left out.
 */
export async function* readEtcd(
  json: JsonStreamReader,
  { notify, onSkipped, onLost }: ImportReporter,
): AsyncGenerator<ParsedRecord> {
  let [readCount, leasedCount, declaredCount] = [0, 0, 0];
  const onMember = unknownFieldReporter(etcdFields.response, notify);
  const onField = unknownFieldReporter(etcdFields.pair, notify);
  let [isResponse, hasMembers] = [false, false];
  for await (const [name] of membersOf(json)) {
    hasMembers = true;
    isResponse ||= etcdFields.response.includes(name);
    onMember(name);
    if (name !== 'kvs') {
      const jsonValue = await json.readValue();
      if (name === 'count') declaredCount = Number(jsonValue.text.replaceAll('"', ''));
      continue;
    }
    for await (const jsonValue of elementsOf(json)) {
      readCount++;
      const leasedBefore = leasedCount;
      const pair = parsePairRecord(jsonValue, (fields) => {
        const key = fromBase64(fields.key, 'key', jsonValue.line);
        const hasLease = Number(fields.lease ?? 0) !== 0;
        if (hasLease) leasedCount++;
        if (Object.keys(fields).filter(onField).length > 0 || hasLease) onLost?.(key);
        return [key, fields.value];
      });
      if (leasedCount === leasedBefore) yield pair;
      else onSkipped?.('etcd lease', 1);
    }
  }
  if (hasMembers && !isResponse)
    throw errorAtLine(json.line, 'not an etcd export: the object has neither "header" nor "kvs"');
  if (leasedCount > 0)
    notify(
      `skipped ${pluralize(leasedCount, 'key')} with an etcd lease, because the file does not say when the lease expires`,
    );
  if (declaredCount > readCount) {
    onLost?.();
    notify(
      `etcd had ${pluralize(declaredCount, 'key')}, but the file has only ${formatCount(readCount)}. To get all, run etcdctl without --limit`,
    );
  }
  await expectEnd(json);
}

/** Reads the output of `consul kv export`, or a response of Consul's HTTP API, whose field names are capitalized. */
export async function* readConsul(
  json: JsonStreamReader,
  { notify, onLost }: ImportReporter,
): AsyncGenerator<ParsedRecord> {
  const onField = unknownFieldReporter(consulFields, notify);
  let [flaggedCount, scopedCount, emptyCount] = [0, 0, 0];
  for await (const jsonValue of elementsOf(json)) {
    yield parsePairRecord(jsonValue, (fields) => {
      const name = fields.key ?? fields.Key;
      const key = utf8Of(typeof name === 'string' ? name : '', 'key', jsonValue.line);
      const hasFlags = Number(fields.flags ?? fields.Flags ?? 0) !== 0;
      const scopes = [fields.namespace, fields.Namespace, fields.partition, fields.Partition];
      const hasScope = scopes.some((scope) => Boolean(scope) && scope !== 'default');
      if (!('value' in fields || 'Value' in fields)) emptyCount++;
      if (hasFlags) flaggedCount++;
      if (hasScope) scopedCount++;
      if (Object.keys(fields).filter(onField).length > 0 || hasFlags || hasScope) onLost?.(key);
      return [key, fields.value ?? fields.Value];
    });
  }
  if (emptyCount > 0) notify(`${pluralize(emptyCount, 'key')} had no value in the file, and got an empty one`);
  if (flaggedCount > 0) notify(`${pluralize(flaggedCount, 'key')} had flags in Consul, which are not imported`);
  if (scopedCount > 0)
    notify(`${pluralize(scopedCount, 'key')} had a namespace or partition in Consul, which is not imported`);
  await expectEnd(json);
}
