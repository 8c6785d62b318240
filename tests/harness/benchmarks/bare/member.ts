/**
 * One of three bare programs: a baseline for the minimum cost of keeping three replicas over NATS in Node. The member
 * that NATS picks for a put sends it to the other two, and responds once it and one of them have synced it to disk. It
 * answers a get with a value of the right size after a round trip to one other member, as a leader confirms its term, and a
 * stale get at once. There are no leaders, no consensus, no checksums and no lookups.
 * Only the keys of batches are also written to RocksDB, once each and in the background.
 */
import { constants, openSync, writeFileSync, writev } from 'node:fs';
import { join } from 'node:path';
import { concatChunks, emptyBytes } from '../../../../src/base/index.js';
import { type BusMessage, connectWire } from '../../../../src/protocol/transport/index.js';
import { type EngineBatch, openEngine } from '../../../../src/storage/engine/index.js';
import {
  type BareRequestKind,
  type BareWriteKind,
  decodePairs,
  memberCount,
  memberSubject,
  requestSubject,
} from './messages.js';

/** The size of the log file, which is overwritten cyclically like recycled WAL segments. */
const logBytes = 128 * 1024 * 1024;
/** Linux accepts at most 1,024 buffers in one `writev`. */
const maxMessagesPerWrite = 64;
/** A larger value is sent to the other members alone. With the count, this keeps a message below 1 MiB. */
const maxCoalescedBytes = 2048;
const maxPutsPerRound = 256;

const [url = '', directory = '', numberText = ''] = process.argv.slice(2);
const memberIndex = Number(numberText);
const otherMembers = [1, 2].map((step) => (memberIndex + step) % memberCount);
const logPath = join(directory, `log-${memberIndex}`);
writeFileSync(logPath, Buffer.alloc(logBytes), { flush: true });
const logFd = openSync(logPath, constants.O_RDWR | constants.O_DSYNC);
const engine = openEngine('rocksdb', join(directory, `state-${memberIndex}`));
await engine.open();
const bus = await connectWire({ servers: [url], name: 'bare' }, ['client']);

const writeQueue: { readonly payload: Buffer; readonly onSynced: () => void }[] = [];
let isWriting = false;
let position = 0;

function write(payload: Buffer, onSynced: () => void): void {
  writeQueue.push({ payload, onSynced });
  if (isWriting) return;
  isWriting = true;
  setImmediate(writeNext);
}

function writeNext(): void {
  const batch = writeQueue.splice(0, maxMessagesPerWrite);
  isWriting = batch.length > 0;
  if (!isWriting) return;
  const buffers = batch.map(({ payload }) => payload);
  const bytes = buffers.reduce((sum, { length }) => sum + length, 0);
  if (position + bytes > logBytes) position = 0;
  writev(logFd, buffers, position, (error, writtenBytes) => {
    if (error !== null || writtenBytes !== bytes) throw error ?? new Error('the disk is full');
    position += bytes;
    for (const { onSynced } of batch) onSynced();
    writeNext();
  });
}

let pendingBatch: EngineBatch | undefined;
let isStoring = false;

function store(payload: Buffer): void {
  const [firstPair] = decodePairs(payload);
  if (firstPair !== undefined) recordSample(String(firstPair[0]), firstPair[1]);
  pendingBatch ??= engine.batch();
  for (const [key, value] of decodePairs(payload)) pendingBatch.put(key, value);
  if (!isStoring) storeNext();
}

function storeNext(error?: Error): void {
  if (error !== undefined) throw error;
  const batch = pendingBatch;
  pendingBatch = undefined;
  isStoring = batch !== undefined;
  batch?.write(false, storeNext);
}

/** Callbacks that wait for the first follower's acknowledgement, by reply subject. */
const pendingAcks = new Map<string, () => void>();
const inbox = bus.newInbox();
let lastRequestNumber = 0;

/** Responds to the requests once this member and one other have synced their payloads. */
function replicate(kind: BareWriteKind, requests: readonly BusMessage[]): void {
  let remainingAcks = 2;
  const countAck = (): void => {
    if (--remainingAcks === 0) for (const { replyTo = '' } of requests) bus.publish('client', replyTo, emptyBytes);
  };
  const replyTo = `${inbox}.${++lastRequestNumber}`;
  pendingAcks.set(replyTo, countAck);
  const payload = concatChunks(requests.map((request) => request.payload));
  for (const member of otherMembers) bus.publish('client', memberSubject(member, kind), payload, { replyTo });
  write(payload, countAck);
}

/** The small puts that share the next message to the other members. They arrived in one event loop turn. */
const roundPuts: BusMessage[] = [];

function replicateRound(): void {
  if (roundPuts.length > 0) replicate('value', roundPuts.splice(0));
}

/** By data set, the first value that this member received. The keys of a data set differ only after the slash. */
const sampleValues = new Map<string, Buffer>();
const dataSetOf = (name: string): string => name.slice(name.lastIndexOf('.') + 1, name.indexOf('/'));

/** `name` is a key, or a subject that ends with it. */
function recordSample(name: string, value: Buffer): void {
  if (!sampleValues.has(dataSetOf(name))) sampleValues.set(dataSetOf(name), Buffer.from(value));
}

const respondToGet = ({ subject, replyTo = '' }: BusMessage): void =>
  bus.publish('client', replyTo, sampleValues.get(dataSetOf(subject)) ?? emptyBytes);

/** The gets that share the next round trip. They arrived in one event loop turn. */
const roundGets: BusMessage[] = [];

function confirmRound(): void {
  const requests = roundGets.splice(0);
  const replyTo = `${inbox}.${++lastRequestNumber}`;
  pendingAcks.set(replyTo, () => requests.forEach(respondToGet));
  bus.publish('client', memberSubject(otherMembers[0] as number, 'ping'), emptyBytes, { replyTo });
}

const serve = (kind: BareRequestKind, handler: (request: BusMessage) => void): void =>
  void bus.subscribe('client', requestSubject(kind, '>'), handler, { queue: 'bare' });

serve('value', (request) => {
  recordSample(request.subject, request.payload);
  if (request.payload.length > maxCoalescedBytes) replicate('value', [request]);
  else if (roundPuts.push(request) === 1) setImmediate(replicateRound);
  else if (roundPuts.length === maxPutsPerRound) replicateRound();
});
serve('batch', (request) => {
  replicate('batch', [request]);
  store(request.payload);
});
serve('get', (request) => {
  if (roundGets.push(request) === 1) setImmediate(confirmRound);
});
serve('stale-get', respondToGet);
bus.subscribe('client', `${inbox}.*`, ({ subject }) => {
  pendingAcks.get(subject)?.();
  pendingAcks.delete(subject);
});
for (const kind of ['value', 'batch'] as const) {
  bus.subscribe('client', memberSubject(memberIndex, kind), ({ payload, replyTo = '' }) => {
    write(payload, () => bus.publish('client', replyTo, emptyBytes));
    if (kind === 'batch') store(payload);
  });
}
bus.subscribe('client', memberSubject(memberIndex, 'ping'), ({ replyTo = '' }) =>
  bus.publish('client', replyTo, emptyBytes),
);
