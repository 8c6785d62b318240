/**
 * Encryption at rest for backups: AES-256-GCM, with a separate key for each file.
 *
 *   file = `KVS1`, salt (32 random bytes), ciphertext, tag (16 bytes)
 *
 * The tag authenticates the content and the file's name. The file's key is derived from the backup key and the salt
 * with HKDF-SHA256, so a nonce is never reused with the same key. File names are not encrypted.
 */
import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto';
import { RingraftError } from '../../base/index.js';
import type { Sizes, Storage } from './storage.js';

const magic = Buffer.from('KVS1');
const saltBytes = 32;
const tagBytes = 16;
const headBytes = magic.length + saltBytes;
const minKeyBytes = 32;
const cipher = 'aes-256-gcm';
/** A constant nonce is safe, because each key encrypts only one file. */
const nonce = Buffer.alloc(12);

/** Parses a key file: at least 32 unguessable bytes, such as the output of `openssl rand -base64 32`. */
export function sealKeyIn(content: Buffer, shown: string): Buffer {
  const key = Buffer.from(content.toString('latin1').trim(), 'latin1');
  if (key.length >= minKeyBytes) return key;
  throw new RingraftError(
    'CONFIG',
    `the key in ${shown} must have at least ${minKeyBytes} bytes, not ${key.length}. To create a key, run: openssl rand -base64 32 > NEW-FILE`,
  );
}

export const isSealed = (file: Buffer): boolean => file.subarray(0, magic.length).equals(magic);

/** The file lacks the magic number of an encrypted file. */
export class NotSealed extends RingraftError {
  readonly #file: Buffer;

  constructor(shown: string, file: Buffer) {
    super('CORRUPT', `${shown} is not encrypted`);
    this.#file = file;
  }

  /** An accessor, so that a printed error shows no data. */
  get file(): Buffer {
    return this.#file;
  }
}

/** Decryption failed. It cannot tell a wrong key from a changed byte. */
export class WrongKey extends RingraftError {
  constructor(shown: string, cause: unknown) {
    super('CORRUPT', `${shown} was encrypted with another key, or is damaged`, { cause });
  }
}

export class EncryptedStorage implements Storage {
  readonly shown: string;
  readonly isEncrypted = true;

  constructor(
    private readonly files: Storage,
    private readonly key: Buffer,
  ) {
    this.shown = files.shown;
  }

  private keyFor(salt: Buffer): Buffer {
    return Buffer.from(hkdfSync('sha256', this.key, salt, 'ringraft backup', 32));
  }

  async put(name: string, bytes: Buffer): Promise<void> {
    const salt = randomBytes(saltBytes);
    const sealing = createCipheriv(cipher, this.keyFor(salt), nonce).setAAD(Buffer.from(name));
    const sealed = [sealing.update(bytes), sealing.final()];
    await this.files.put(name, Buffer.concat([magic, salt, ...sealed, sealing.getAuthTag()]));
  }

  async get(name: string): Promise<Buffer | undefined> {
    const file = await this.files.get(name);
    if (file === undefined) return undefined;
    const shown = `${this.shown}${name}`;
    if (file.length >= magic.length && !isSealed(file)) throw new NotSealed(shown, file);
    if (file.length < headBytes + tagBytes) throw new RingraftError('CORRUPT', `${shown} is truncated`);
    const opening = createDecipheriv(cipher, this.keyFor(file.subarray(magic.length, headBytes)), nonce);
    opening.setAAD(Buffer.from(name)).setAuthTag(file.subarray(-tagBytes));
    try {
      return Buffer.concat([opening.update(file.subarray(headBytes, -tagBytes)), opening.final()]);
    } catch (error) {
      throw new WrongKey(shown, error);
    }
  }

  list(prefix: string): Promise<readonly string[]> {
    return this.files.list(prefix);
  }

  async sizes(prefix: string): Promise<Sizes> {
    const opened = (bytes: number | undefined) => bytes && Math.max(0, bytes - headBytes - tagBytes);
    return new Map([...(await this.files.sizes(prefix))].map(([name, bytes]) => [name, opened(bytes)]));
  }

  delete(name: string): Promise<void> {
    return this.files.delete(name);
  }
}
