/**
 * One of three bare programs: a baseline for the minimum cost of keeping three replicas over NATS in Node. It forwards
 * each client message to the other two and responds once it and one of them have synced the message to disk. It has no
 * consensus, no checksums and no reads. Only the keys of batches are also written to RocksDB, once each and in the
 * background.
 */
import { constants, openSync, writeFileSync, writev } from 'node:fs';
import { join } from 'node:path';
import { emptyBytes } from '../../../base/index.js';
import { type BusMessage, connectNats } from '../../../protocol/transport/index.js';
import { type EngineBatch, openEngine } from '../../../storage/engine/index.js';
import { memberCount, pairsIn, subjectOf } from './messages.js';

/** The size of the log file, which is overwritten cyclically like recycled WAL segments. */
const logBytes = 128 * 1024 * 1024;
/** Linux accepts at most 1,024 buffers in one `writev`. */
const maxMessagesOfWrite = 64;

const [url = '', directory = '', numberText = ''] = process.argv.slice(2);
const self = Number(numberText);
const others = [1, 2].map((step) => (self + step) % memberCount);
const logPath = join(directory, `log-${self}`);
writeFileSync(logPath, Buffer.alloc(logBytes), { flush: true });
const log = openSync(logPath, constants.O_RDWR | constants.O_DSYNC);
const engine = openEngine('rocksdb', join(directory, `state-${self}`));
await engine.open();
const bus = await connectNats({ servers: [url], name: 'bare' }, ['client']);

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

function store({ subject, payload }: BusMessage): void {
  if (!subject.endsWith('.batch')) return;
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

bus.subscribe('client', `${inbox}.*`, ({ subject }) => {
  unconfirmed.get(subject)?.();
  unconfirmed.delete(subject);
});
bus.subscribe('client', subjectOf('follow', self, '*'), (message) => {
  write(message.payload, () => bus.publish('client', message.replyTo ?? '', emptyBytes));
  store(message);
});
bus.subscribe('client', subjectOf('lead', self, '*'), (message) => {
  let left = 2;
  const count = (): void => {
    if (--left === 0) bus.publish('client', message.replyTo ?? '', emptyBytes);
  };
  const replyTo = `${inbox}.${++lastNumber}`;
  unconfirmed.set(replyTo, count);
  const kind = message.subject.endsWith('.batch') ? 'batch' : 'value';
  for (const other of others) bus.publish('client', subjectOf('follow', other, kind), message.payload, { replyTo });
  write(message.payload, count);
  store(message);
});
bus.subscribe('client', subjectOf('ready', self, '*'), ({ replyTo }) =>
  bus.publish('client', replyTo ?? '', emptyBytes),
);
