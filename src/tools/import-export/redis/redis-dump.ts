/** Parses a dump of Redis or Valkey (an RDB file) from its magic string to the end of the input. */
import { RingraftError } from '../../../base/index.js';
import type { Chunks } from '../files/input.js';
import { ByteSource } from './byte-source.js';
import { damagedDumpError, RdbReader } from './rdb-reader.js';
import { appendOnlyRefusal, beginsWithCommand } from './redis-append-only.js';
import { type RdbDialect, skipModuleParts, skippersByDialect } from './redis-values.js';

export type DumpKey = {
  readonly database: number;
  readonly key: Buffer;
  /** The full length of a key that is longer than any record can be. `key` is then only its start. */
  readonly keyBytes: number | undefined;
  readonly type: string;
  /** Undefined if the type is not string. A number is the length of a string that is longer than any record can be. */
  readonly value: Buffer | number | undefined;
  readonly expiresAtMs: number | undefined;
};

const headerBytes = 9;

export const hasRdbMagic = (head: Buffer): boolean =>
  /^(REDIS\d{4}|VALKEY\d{3}\xfa)/.test(head.toString('latin1', 0, headerBytes + 1));

/** The opcodes of the RDB records that are not keys. */
const Opcode = {
  /** Only Redis writes this opcode; Valkey does not. */
  HashTemplate: 242,
  /** In Redis, module metadata for the next key. In Valkey, the slots that a node is importing. */
  KeyMetadataOrSlotImport: 243,
  SlotInfo: 244,
  Function: 245,
  Module: 247,
  Idle: 248,
  Frequency: 249,
  Auxiliary: 250,
  Sizes: 251,
  ExpiresMs: 252,
  ExpiresSeconds: 253,
  Database: 254,
  End: 255,
} as const;

const stringType = 0;
/** How much of an oversized key is kept. It exceeds the maximum key length of a bucket. */
const keyHeadBytes = 65_536;
const maxTemplates = 1_000_000;

/**
 * What may follow a dump: padding, and the 40 hex digits that end a diskless replication transfer, which `redis-cli
 * --rdb -` leaves in.
 */
const trailerPattern = /^([0-9a-f]{40})?[\0\s]*$/;
const trailerChunkBytes = 64 * 1024;

export class RedisDump {
  /**
   * Whether the dump is the base of a multi-part append-only file. Like `functionLibraries`, it is valid once all keys
   * are read.
   */
  isAppendOnlyBase = false;
  functionLibraries = 0;
  private readonly bytes: ByteSource;
  private readonly rdb: RdbReader;
  private readonly hashTemplateFieldCounts = new Map<number, number>();
  private dialect: RdbDialect = 'Redis';
  private version = 0;
  private database = 0;
  private expiresAtMs: number | undefined;

  constructor(chunks: Chunks) {
    this.bytes = new ByteSource(chunks);
    this.rdb = new RdbReader(this.bytes);
  }

  /** Throws after the last key if the checksum is wrong or more data follows the dump. */
  async *keys(): AsyncGenerator<DumpKey> {
    const { rdb } = this;
    try {
      const header = (await rdb.read(headerBytes)).toString('latin1');
      this.dialect = header.startsWith('VALKEY') ? 'Valkey' : 'Redis';
      this.version = Number(header.slice(this.dialect.length));
      for (let type = await rdb.byte(); type !== Opcode.End; type = await rdb.byte()) {
        if (type >= Opcode.HashTemplate) await this.readOpcode(type);
        else yield await this.readKey(type);
      }
      await this.verifyChecksum();
      await this.verifyEnd();
    } finally {
      await this.bytes.close();
    }
  }

  private unknownError(subject: string): RingraftError {
    return damagedDumpError(
      `unknown ${subject} (file version ${this.version}${this.dialect === 'Valkey' ? ' of Valkey' : ''})`,
    );
  }

  private async readKey(type: number): Promise<DumpKey> {
    const { rdb } = this;
    const database = this.database;
    const expiresAtMs = this.expiresAtMs;
    this.expiresAtMs = undefined;
    if (type === stringType) {
      const { bytes: key, fullLength: keyBytes } = await rdb.string(keyHeadBytes);
      const { bytes, fullLength } = await rdb.string();
      return { database, key, keyBytes, type: 'string', value: fullLength ?? bytes, expiresAtMs };
    }
    const typeSkipper = skippersByDialect[this.dialect][type];
    if (typeSkipper === undefined) throw this.unknownError(`value type ${type}`);
    const [name, skip] = typeSkipper;
    const { bytes: key, fullLength: keyBytes } = await rdb.string(keyHeadBytes);
    await skip(rdb, this.hashTemplateFieldCounts);
    return { database, key, keyBytes, type: name, value: undefined, expiresAtMs };
  }

  private async readOpcode(opcode: number): Promise<void> {
    const { rdb } = this;
    switch (opcode) {
      case Opcode.ExpiresMs:
        this.expiresAtMs = Number((await rdb.read(8)).readBigInt64LE());
        return;
      case Opcode.ExpiresSeconds:
        this.expiresAtMs = (await rdb.read(4)).readInt32LE() * 1000;
        return;
      case Opcode.Database:
        this.database = await rdb.length();
        return;
      case Opcode.Sizes:
        return rdb.skipLengths(2);
      case Opcode.SlotInfo:
        return rdb.skipLengths(3);
      case Opcode.Idle:
        return rdb.skipLengths(1);
      case Opcode.Frequency:
        return rdb.skip(1);
      case Opcode.Function:
        this.functionLibraries++;
        return rdb.skipString();
      case Opcode.Auxiliary:
        return this.readAuxiliaryField();
      case Opcode.Module:
        await rdb.skipLengths(3);
        return skipModuleParts(rdb);
      case Opcode.KeyMetadataOrSlotImport:
        return this.dialect === 'Redis' ? this.skipKeyMetadata() : this.skipSlotImport();
      default:
        if (opcode === Opcode.HashTemplate && this.dialect === 'Redis') return this.readHashTemplate();
        throw this.unknownError(`opcode ${opcode}`);
    }
  }

  private async readAuxiliaryField(): Promise<void> {
    const name = (await this.rdb.string()).bytes.toString();
    if (name === 'aof-base') this.isAppendOnlyBase = (await this.rdb.string()).bytes.toString() === '1';
    else await this.rdb.skipString();
  }

  /** Each item is a four-byte class id followed by module data. */
  private skipKeyMetadata(): Promise<void> {
    return this.rdb.skipEach(() => this.rdb.skip(4).then(() => skipModuleParts(this.rdb)));
  }

  /** The record is the name of the migration job followed by slot ranges. */
  private async skipSlotImport(): Promise<void> {
    await this.rdb.skipString();
    await this.rdb.skipEach(() => this.rdb.skipLengths(2));
  }

  private async readHashTemplate(): Promise<void> {
    const id = await this.rdb.length();
    const fields = await this.rdb.length();
    await this.rdb.skipStrings(fields);
    this.hashTemplateFieldCounts.set(id, fields);
    if (this.hashTemplateFieldCounts.size > maxTemplates)
      throw damagedDumpError(`it has more than ${maxTemplates} hash templates`);
  }

  /** From version 5 on a dump ends with the CRC-64 of all bytes before it, or with zeros under `rdbchecksum no`. */
  private async verifyChecksum(): Promise<void> {
    if (this.version < 5) return;
    const { value } = this.bytes.checksum;
    const storedChecksum = (await this.bytes.read(8)).readBigUInt64LE();
    if (storedChecksum !== 0n && storedChecksum !== value) throw damagedDumpError('its checksum is wrong');
  }

  private async verifyEnd(): Promise<void> {
    for (;;) {
      const chunk = await this.bytes.readUpTo(trailerChunkBytes);
      if (chunk.length === 0) return;
      if (trailerPattern.test(chunk.toString('latin1'))) continue;
      if (beginsWithCommand(chunk)) throw appendOnlyRefusal('an append-only file with commands after its snapshot');
      throw new RingraftError('BAD_REQUEST', 'more data follows the end of the Redis dump. Import one dump at a time');
    }
  }
}
