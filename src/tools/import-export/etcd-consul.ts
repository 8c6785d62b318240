/** Readers for the JSON exports of etcd and Consul. */
import { messageOf } from '../../base/index.js';
import { counted, decodeText, formatCount } from '../../base/text/index.js';
import { utf8Of } from './fields.js';
import { consulFields, etcdFields } from './json-kind.js';
import { elementsOf, expectEnd, membersOf, recordIn } from './json-records.js';
import type { JsonPiece, JsonReader } from './json-text.js';
import { atLine, type Frame, type Parsed, type Reports } from './record.js';

type Fields = Readonly<Record<string, unknown>>;

export const etcdFrame: Frame = { opening: '{"header":{"revision":0},"kvs":[\n', separator: ',', closing: ']}\n' };

/** etcd and Consul omit an empty value or write it as null. */
function fromBase64(value: unknown, what: string, line: number): Buffer {
  if (value === undefined || value === null) return Buffer.alloc(0);
  if (typeof value !== 'string') throw atLine(line, `the ${what} must be a base64 string`);
  try {
    return decodeText(value, 'base64', what);
  } catch (cause) {
    throw atLine(line, messageOf(cause));
  }
}

const maxShownFields = 10;
const maxShownNameLength = 40;

/** Returns a function that reports each field beyond the `known` ones once. */
function otherFields(known: readonly string[], note: Reports['note']): (name: string) => void {
  const reported = new Set<string>();
  return (name) => {
    if (known.includes(name) || reported.has(name) || reported.size > maxShownFields) return;
    reported.add(name);
    note(
      reported.size > maxShownFields
        ? 'further fields are not imported'
        : `the field ${JSON.stringify(name.slice(0, maxShownNameLength))} is not imported`,
    );
  };
}

const pairIn = (
  piece: JsonPiece,
  onField: (name: string) => void,
  from: (fields: Fields) => readonly [Buffer, Buffer],
): Parsed =>
  recordIn(piece, (row) => {
    const { fields, line } = row;
    for (const name of Object.keys(fields)) onField(name);
    const [key, value] = from(fields);
    if (key.length === 0) throw atLine(line, 'the key is missing');
    return { key, value, line, source: row.asJson() };
  });

/**
 * Reads the output of `etcdctl get --prefix "" -w json`. It has no expiry times for leases, so keys with a lease are
 * left out.
 */
export async function* readEtcd(json: JsonReader, { note }: Reports): AsyncGenerator<Parsed> {
  let [read, leased, count] = [0, 0, 0];
  const onMember = otherFields(etcdFields.response, note);
  const onField = otherFields(etcdFields.pair, note);
  let [isResponse, hasMembers] = [false, false];
  for await (const [name] of membersOf(json)) {
    hasMembers = true;
    isResponse ||= etcdFields.response.includes(name);
    onMember(name);
    if (name !== 'kvs') {
      const piece = await json.value();
      if (name === 'count') count = Number(piece.text.replaceAll('"', ''));
      continue;
    }
    for await (const piece of elementsOf(json)) {
      read++;
      const leasedBefore = leased;
      const pair = pairIn(piece, onField, (fields) => {
        const both = [
          fromBase64(fields.key, 'key', piece.line),
          fromBase64(fields.value, 'value', piece.line),
        ] as const;
        if (Number(fields.lease ?? 0) !== 0) leased++;
        return both;
      });
      if (leased === leasedBefore) yield pair;
    }
  }
  if (hasMembers && !isResponse)
    throw atLine(json.line, 'not an etcd export: the object has neither "header" nor "kvs"');
  if (leased > 0)
    note(`skipped ${counted(leased, 'key')} with an etcd lease, because the file does not say when the lease expires`);
  if (count > read)
    note(
      `etcd had ${counted(count, 'key')}, but the file has only ${formatCount(read)}. To get all, run etcdctl without --limit`,
    );
  await expectEnd(json);
}

/** Reads the output of `consul kv export`, or a response of Consul's HTTP API, whose field names are capitalized. */
export async function* readConsul(json: JsonReader, { note }: Reports): AsyncGenerator<Parsed> {
  const onField = otherFields(consulFields, note);
  let [flagged, scoped, empty] = [0, 0, 0];
  for await (const piece of elementsOf(json)) {
    yield pairIn(piece, onField, (fields) => {
      const key = fields.key ?? fields.Key;
      if (typeof key !== 'string') throw atLine(piece.line, 'the key is missing');
      if (!('value' in fields || 'Value' in fields)) empty++;
      if (Number(fields.flags ?? fields.Flags ?? 0) !== 0) flagged++;
      const scopes = [fields.namespace, fields.Namespace, fields.partition, fields.Partition];
      if (scopes.some((scope) => Boolean(scope) && scope !== 'default')) scoped++;
      return [utf8Of(key, 'key', piece.line), fromBase64(fields.value ?? fields.Value, 'value', piece.line)];
    });
  }
  if (empty > 0) note(`${counted(empty, 'key')} had no value in the file, and got an empty one`);
  if (flagged > 0) note(`${counted(flagged, 'key')} had flags in Consul, which are not imported`);
  if (scoped > 0) note(`${counted(scoped, 'key')} had a namespace or partition in Consul, which is not imported`);
  await expectEnd(json);
}
