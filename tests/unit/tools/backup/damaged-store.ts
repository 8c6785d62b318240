/** An in-memory storage whose files a test can damage. It remembers what was written. */

import { EncryptedStorage } from '../../../../src/tools/backup-targets/encrypted-storage.js';
import { MemoryStorage, type Storage } from '../../../../src/tools/backup-targets/index.js';

export const damages = ['remove', 'empty', 'shorten', 'lengthen', 'garble', 'flip'] as const;
export type Damage = (typeof damages)[number];

function damaged(file: Buffer, damage: Exclude<Damage, 'remove'>): Buffer {
  if (damage === 'empty') return Buffer.alloc(0);
  if (damage === 'shorten') return file.subarray(0, Math.max(0, file.length - 5));
  if (damage === 'lengthen') return Buffer.concat([file, Buffer.from('more')]);
  if (damage === 'garble') return Buffer.alloc(file.length, 0x9d);
  // The last byte but one is the closing brace of a plain manifest.
  return Buffer.from(file.map((byte, at) => (at === file.length - 2 ? (byte + 1) % 256 : byte)));
}

export class DamagedStore extends MemoryStorage {
  /** Every file as the product wrote it last, unless the product deleted it. */
  readonly written = new Map<string, Buffer>();

  constructor() {
    super(100_000_000);
  }

  /** Key 0 means no encryption. */
  withKey(key: number): Storage {
    return key === 0 ? this : new EncryptedStorage(this, Buffer.alloc(32, key));
  }

  override put(name: string, bytes: Buffer): Promise<void> {
    this.written.set(name, bytes);
    return super.put(name, bytes);
  }

  override delete(name: string): Promise<void> {
    this.written.delete(name);
    return super.delete(name);
  }

  async damage(name: string, damage: Damage): Promise<void> {
    const file = await this.get(name);
    if (file === undefined) throw new Error(`there is no ${name} to damage`);
    await (damage === 'remove' ? super.delete(name) : super.put(name, damaged(file, damage)));
  }

  async isIntact(name: string): Promise<boolean> {
    const written = this.written.get(name);
    return written !== undefined && (await this.get(name))?.equals(written) === true;
  }
}
