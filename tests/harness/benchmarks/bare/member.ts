/**
 * One of three bare programs: a baseline for the minimum cost of keeping three replicas over NATS in Node. The member
 * that NATS picks for a put sends it to the other two, and responds once it and one of them have synced it to disk. It
 * answers a get at once with a value of the right size. There are no leaders, no consensus, no checksums and no lookups.
 * Only the keys of batches are also written to RocksDB, once each and in the background.
 */
import { constants, openSync, writeFileSync, writev } from 'node:fs';
import { join } from 'node:path';
import { emptyBytes, joined } from '../../../../src/base/index.js';
import { type BusMessage, connectWire } from '../../../../src/protocol/transport/index.js';
import { type EngineBatch, openEngine } from '../../../../src/storage/engine/index.js';
import { type Kind, memberCount, memberSubject, pairsIn, requestSubject } from './messages.js';

/** The size of the log file, which is overwritten cyclically like recycled WAL segments. */
const logBytes = 128 * 1024 * 1024;
/** Linux accepts at most 1,024 buffers in one `writev`. */
const maxMessagesOfWrite = 64;
/** A larger value is sent to the other members alone. With the count, this keeps a message below 1 MiB. */
const maxSharingBytes = 2048;
const maxPutsOfRound = 256;

const [url = '', directory = '', numberText = ''] = process.argv.slice(2);
const self = Number(numberText);
const others = [1, 2].map((step) => (self + step) % memberCount);
const logPath = join(directory, `log-${self}`);
writeFileSync(logPath, Buffer.alloc(logBytes), { flush: true });
const log = openSync(logPath, constants.O_RDWR | constants.O_DSYNC);
const engine = openEngine('rocksdb', join(directory, `state-${self}`));
await engine.open();
const bus = await connectWire({ servers: [url], name: 'bare' }, ['client']);

const unwritten: { readonly payload: Buffer; readonly done: () => void }[] = [];
let isWriting = false;
let position = 0;

function write(payload: Buffer, done: () => void): void {
  unwritten.push({ payload, done });
  if (isWriting) return;
  isWriting = true;
  setImmediate(writeNext);
}

function writeNext(): void {
  const some = unwritten.splice(0, maxMessagesOfWrite);
  isWriting = some.length > 0;
  if (!isWriting) return;
  const pieces = some.map(({ payload }) => payload);
  const bytes = pieces.reduce((sum, { length }) => sum + length, 0);
  if (position + bytes > logBytes) position = 0;
  writev(log, pieces, position, (error, written) => {
    if (error !== null || written !== bytes) throw error ?? new Error('the disk is full');
    position += bytes;
    for (const { done } of some) done();
    writeNext();
  });
}

let gathered: EngineBatch | undefined;
let isStoring = false;

function store(payload: Buffer): void {
  const [first] = pairsIn(payload);
  if (first !== undefined) sample(String(first[0]), first[1]);
  gathered ??= engine.batch();
  for (const [key, value] of pairsIn(payload)) gathered.put(key, value);
  if (!isStoring) storeNext();
}

function storeNext(error?: Error): void {
  if (error !== undefined) throw error;
  const batch = gathered;
  gathered = undefined;
  isStoring = batch !== undefined;
  batch?.write(false, storeNext);
}

/** Callbacks that wait for the first follower's acknowledgement, by reply subject. */
const unconfirmed = new Map<string, () => void>();
const inbox = bus.newInbox();
let lastNumber = 0;

/** Responds to the requests once this member and one other have synced their payloads. */
function replicate(kind: Kind, requests: readonly BusMessage[]): void {
  let left = 2;
  const count = (): void => {
    if (--left === 0) for (const { replyTo = '' } of requests) bus.publish('client', replyTo, emptyBytes);
  };
  const replyTo = `${inbox}.${++lastNumber}`;
  unconfirmed.set(replyTo, count);
  const payload = joined(requests.map((request) => request.payload));
  for (const other of others) bus.publish('client', memberSubject(other, kind), payload, { replyTo });
  write(payload, count);
}

/** The small puts that share the next message to the other members. They arrived in one event loop turn. */
const round: BusMessage[] = [];

function replicateRound(): void {
  if (round.length > 0) replicate('value', round.splice(0));
}

/** By data set, the first value that this member received. The keys of a data set differ only after the slash. */
const samples = new Map<string, Buffer>();
const dataSetOf = (name: string): string => name.slice(name.lastIndexOf('.') + 1, name.indexOf('/'));

/** `name` is a key, or a subject that ends with it. */
function sample(name: string, value: Buffer): void {
  if (!samples.has(dataSetOf(name))) samples.set(dataSetOf(name), Buffer.from(value));
}

const serve = (kind: Kind | 'get', handler: (request: BusMessage) => void): void =>
  void bus.subscribe('client', requestSubject(kind, '>'), handler, { queue: 'bare' });

serve('value', (request) => {
  sample(request.subject, request.payload);
  if (request.payload.length > maxSharingBytes) replicate('value', [request]);
  else if (round.push(request) === 1) setImmediate(replicateRound);
  else if (round.length === maxPutsOfRound) replicateRound();
});
serve('batch', (request) => {
  replicate('batch', [request]);
  store(request.payload);
});
serve('get', ({ subject, replyTo = '' }) =>
  bus.publish('client', replyTo, samples.get(dataSetOf(subject)) ?? emptyBytes),
);
bus.subscribe('client', `${inbox}.*`, ({ subject }) => {
  unconfirmed.get(subject)?.();
  unconfirmed.delete(subject);
});
for (const kind of ['value', 'batch'] as const) {
  bus.subscribe('client', memberSubject(self, kind), ({ payload, replyTo = '' }) => {
    write(payload, () => bus.publish('client', replyTo, emptyBytes));
    if (kind === 'batch') store(payload);
  });
}
bus.subscribe('client', memberSubject(self, 'ready'), ({ replyTo = '' }) => bus.publish('client', replyTo, emptyBytes));
