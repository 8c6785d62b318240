/**
 * Signs a server's nonce with an nkey, which is an Ed25519 key in this text form:
 *
 *   public key = base32(role:u8 key:32 bytes crc-16:u16le)
 *   seed       = base32(seed marker:5 bits role:8 bits 0:3 bits private key:32 bytes crc-16:u16le)
 *
 * The `nats` package signs in JavaScript, which would add tens of milliseconds to every kvctl command.
 */
import { createPrivateKey, createPublicKey, sign } from 'node:crypto';

const base32Alphabet = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567';
const keyBytes = 32;
/** A seed begins with `S`, and the letter of its role. */
const seedPattern = /^S[ACNOU][A-Z2-7]{56}$/;
/** What precedes the 32 bytes of an Ed25519 private key in PKCS #8 (RFC 8410). */
const pkcs8Prefix = Buffer.from('302e020100300506032b657004220420', 'hex');

/** Regroups a sequence of bits. Bits that do not fill a last group are dropped. */
function regroupBits(values: Iterable<number>, fromBits: number, toBits: number): number[] {
  const groups: number[] = [];
  let [accumulator, accumulatedBits] = [0, 0];
  for (const value of values) {
    accumulator = ((accumulator << fromBits) | value) & 0xffff;
    for (accumulatedBits += fromBits; accumulatedBits >= toBits; accumulatedBits -= toBits) {
      groups.push((accumulator >> (accumulatedBits - toBits)) & ((1 << toBits) - 1));
    }
  }
  return groups;
}

/** CRC-16/XMODEM. */
function checksumOf(bytes: Buffer): number {
  let crc = 0;
  for (const byte of bytes) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = ((crc << 1) ^ (crc & 0x8000 ? 0x1021 : 0)) & 0xffff;
  }
  return crc;
}

function decodeSeed(text: string): { readonly role: number; readonly key: Buffer } {
  if (!seedPattern.test(text)) throw new Error('invalid nkey seed');
  const digits = Array.from(text, (letter) => base32Alphabet.indexOf(letter));
  const bytes = Buffer.from(regroupBits(digits, 5, 8));
  const content = bytes.subarray(0, -2);
  if (checksumOf(content) !== bytes.readUInt16LE(content.length)) throw new Error('the seed has an invalid checksum');
  return { role: (bytes.readUInt16BE(0) >> 3) & 0xff, key: content.subarray(2) };
}

function encodePublicKey(role: number, key: Buffer): string {
  const bytes = Buffer.concat([Buffer.from([role]), key, Buffer.alloc(2)]);
  bytes.writeUInt16LE(checksumOf(bytes.subarray(0, -2)), bytes.length - 2);
  return regroupBits(bytes, 8, 5)
    .map((digit) => base32Alphabet[digit])
    .join('');
}

/** Returns the fields for `CONNECT`. Throws if the seed is malformed. */
export function signWithSeed(seed: Buffer, nonce: string | undefined): object {
  const { role, key } = decodeSeed(seed.toString());
  const privateKey = createPrivateKey({ key: Buffer.concat([pkcs8Prefix, key]), format: 'der', type: 'pkcs8' });
  const publicKey = createPublicKey(privateKey).export({ format: 'der', type: 'spki' }).subarray(-keyBytes);
  const sig = nonce ? sign(null, Buffer.from(nonce), privateKey).toString('base64') : '';
  return { nkey: encodePublicKey(role, publicKey), sig };
}

/** A credentials file has a JWT and then a seed, each between two lines of dashes. Throws if it is malformed. */
export function signWithCredentials(file: Buffer, nonce: string | undefined): object {
  const blocks = file.toString().matchAll(/-{3}[^\n]*-{3}\r?\n\s*(\S+)\s*\n\s*-{3}[^\n]*-{3}/g);
  const [jwt, seed] = Array.from(blocks, ([, content]) => content);
  if (seed === undefined) throw new Error('the credentials must contain a JWT and an nkey seed');
  return { jwt, ...signWithSeed(Buffer.from(seed), nonce) };
}
