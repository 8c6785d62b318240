/** Readers for the JSON exports of etcd and Consul. */
import { messageOf, unknownName } from '../../base/index.js';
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
  if (typeof value !== 'string') throw atLine(line, `the ${what} is not base64`);
  try {
    return decodeText(value, 'base64', what);
  } catch (cause) {
    throw atLine(line, messageOf(cause));
  }
}

const pairIn = (
  piece: JsonPiece,
  known: readonly string[],
  from: (fields: Fields) => readonly [Buffer, Buffer],
): Parsed =>
  recordIn(piece, (row) => {
    const { fields, line } = row;
    const unknown = Object.keys(fields).find((name) => !known.includes(name));
    if (unknown !== undefined) throw atLine(line, unknownName('field', unknown, known));
    const [key, value] = from(fields);
    if (key.length === 0) throw atLine(line, 'there is no key');
    return { key, value, line, source: row.asJson() };
  });

/**
 * Reads the output of `etcdctl get --prefix "" -w json`. It has no expiry times for leases, so keys with a lease are
 * left out.
 */
export async function* readEtcd(json: JsonReader, { note }: Reports): AsyncGenerator<Parsed> {
  let [read, leased, count] = [0, 0, 0];
  for await (const [name, , line] of membersOf(json)) {
    if (!etcdFields.response.includes(name))
      throw atLine(line, `not etcd's: ${unknownName('field', name, etcdFields.response)}`);
    if (name !== 'kvs') {
      const piece = await json.value();
      if (name === 'count') count = Number(piece.text.replaceAll('"', ''));
      continue;
    }
    for await (const piece of elementsOf(json)) {
      read++;
      const leasedBefore = leased;
      const pair = pairIn(piece, etcdFields.pair, (fields) => {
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
  if (leased > 0)
    note(`left out ${counted(leased, 'key')} on a lease in etcd: the file does not say when a lease ends`);
  if (count > read) note(`etcd had ${counted(count, 'key')}, and the file holds ${formatCount(read)} of them`);
  await expectEnd(json);
}

/** Reads the output of `consul kv export`, or a response of Consul's HTTP API, whose field names are capitalized. */
export async function* readConsul(json: JsonReader, { note }: Reports): AsyncGenerator<Parsed> {
  let [flagged, scoped] = [0, 0];
  for await (const piece of elementsOf(json)) {
    yield pairIn(piece, consulFields, (fields) => {
      const key = fields.key ?? fields.Key;
      if (typeof key !== 'string') throw atLine(piece.line, 'there is no key');
      if (!('value' in fields || 'Value' in fields)) throw atLine(piece.line, 'there is no value');
      if (Number(fields.flags ?? fields.Flags ?? 0) !== 0) flagged++;
      const scopes = [fields.namespace, fields.Namespace, fields.partition, fields.Partition];
      if (scopes.some((scope) => Boolean(scope) && scope !== 'default')) scoped++;
      return [utf8Of(key, 'key', piece.line), fromBase64(fields.value ?? fields.Value, 'value', piece.line)];
    });
  }
  if (flagged > 0) note(`${counted(flagged, 'key')} had flags in Consul, which are not kept`);
  if (scoped > 0) note(`${counted(scoped, 'key')} had a namespace or partition in Consul, which is not kept`);
  await expectEnd(json);
}
