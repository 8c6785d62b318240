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
import type { FileSizes, Storage } from './storage.js';

const magic = Buffer.from('KVS1');
const saltBytes = 32;
const tagBytes = 16;
const headerBytes = magic.length + saltBytes;
const minKeyBytes = 32;
const cipher = 'aes-256-gcm';
/** A constant nonce is safe, because each key encrypts only one file. */
const nonce = Buffer.alloc(12);

/** Parses a key file: at least 32 unguessable bytes, such as the output of `openssl rand -base64 32`. */
export function parseEncryptionKey(content: Buffer, displayPath: string): Buffer {
  const key = Buffer.from(content.toString('latin1').trim(), 'latin1');
  if (key.length >= minKeyBytes) return key;
  throw new RingraftError(
    'CONFIG',
    `the key in ${displayPath} must have at least ${minKeyBytes} bytes, not ${key.length}. To create a key, run: openssl rand -base64 32 > NEW-FILE`,
  );
}

export const isEncryptedFile = (file: Buffer): boolean => file.subarray(0, magic.length).equals(magic);

/** The file lacks the magic number of an encrypted file. */
export class NotEncryptedError extends RingraftError {
  readonly #file: Buffer;

  constructor(displayPath: string, file: Buffer) {
    super('CORRUPT', `${displayPath} is not encrypted`);
    this.#file = file;
  }

  /** An accessor, so that a printed error shows no data. */
  get file(): Buffer {
    return this.#file;
  }
}

/** Decryption failed. It cannot tell a wrong key from a changed byte. */
export class WrongKeyError extends RingraftError {
  constructor(displayPath: string, cause: unknown) {
    super('CORRUPT', `${displayPath} was encrypted with another key, or is damaged`, { cause });
  }
}

export class EncryptedStorage implements Storage {
  readonly displayPath: string;
  readonly isEncrypted = true;

  constructor(
    private readonly inner: Storage,
    private readonly key: Buffer,
  ) {
    this.displayPath = inner.displayPath;
  }

  private keyFor(salt: Buffer): Buffer {
    return Buffer.from(hkdfSync('sha256', this.key, salt, 'ringraft backup', 32));
  }

  async put(name: string, bytes: Buffer): Promise<void> {
    const salt = randomBytes(saltBytes);
    const encryptor = createCipheriv(cipher, this.keyFor(salt), nonce).setAAD(Buffer.from(name));
    const ciphertext = [encryptor.update(bytes), encryptor.final()];
    await this.inner.put(name, Buffer.concat([magic, salt, ...ciphertext, encryptor.getAuthTag()]));
  }

  async get(name: string): Promise<Buffer | undefined> {
    const file = await this.inner.get(name);
    if (file === undefined) return undefined;
    const displayPath = `${this.displayPath}${name}`;
    if (file.length >= magic.length && !isEncryptedFile(file)) throw new NotEncryptedError(displayPath, file);
    if (file.length < headerBytes + tagBytes) throw new RingraftError('CORRUPT', `${displayPath} is truncated`);
    const decryptor = createDecipheriv(cipher, this.keyFor(file.subarray(magic.length, headerBytes)), nonce);
    decryptor.setAAD(Buffer.from(name)).setAuthTag(file.subarray(-tagBytes));
    try {
      return Buffer.concat([decryptor.update(file.subarray(headerBytes, -tagBytes)), decryptor.final()]);
    } catch (error) {
      throw new WrongKeyError(displayPath, error);
    }
  }

  list(prefix: string): Promise<readonly string[]> {
    return this.inner.list(prefix);
  }

  async sizes(prefix: string): Promise<FileSizes> {
    const plaintextSize = (bytes: number | undefined) => bytes && Math.max(0, bytes - headerBytes - tagBytes);
    return new Map([...(await this.inner.sizes(prefix))].map(([name, bytes]) => [name, plaintextSize(bytes)]));
  }

  delete(name: string): Promise<void> {
    return this.inner.delete(name);
  }
}
