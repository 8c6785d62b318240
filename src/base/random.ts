import { randomFillSync } from 'node:crypto';

/** Randomness as a port, so that one seed replays a run. */
export type Random = {
  /** A whole number in [0, 2^32). */
  nextU32(): number;
};

/** A whole number in [min, max]. */
export const randomBetween = (random: Random, min: number, max: number): number =>
  min + Math.floor((random.nextU32() / 0x1_0000_0000) * (max - min + 1));

/** Returns 8 random bytes, for use as a unique id. */
export function randomId(random: Random): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeUInt32BE(random.nextU32(), 0);
  bytes.writeUInt32BE(random.nextU32(), 4);
  return bytes;
}

/** mulberry32: small, quick, the same on every machine. For simulation, tests and jitter; never for secrets. */
export function seededRandom(seed: number): Random {
  let state = seed >>> 0;
  return {
    nextU32() {
      state = (state + 0x6d2b79f5) >>> 0;
      let mixed = Math.imul(state ^ (state >>> 15), state | 1);
      mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
      return (mixed ^ (mixed >>> 14)) >>> 0;
    },
  };
}

const randomPool = new Uint32Array(1024);
let poolPosition = randomPool.length;

/** The operating system's random source, read in batches. */
export const systemRandom: Random = {
  nextU32() {
    if (poolPosition === randomPool.length) {
      randomFillSync(randomPool);
      poolPosition = 0;
    }
    return randomPool[poolPosition++] as number;
  },
};
