import { ByteReader, RingraftError } from '../../../base/index.js';

const corruptRecordError = (problem: string): RingraftError =>
  new RingraftError('CORRUPT', `corrupt record of a leaderless bucket: ${problem}`);

/** A reader of a leaderless bucket's record or message. It throws CORRUPT for damaged input. */
export const recordReaderOf = (bytes: Buffer, offset = 0): ByteReader =>
  new ByteReader(bytes, corruptRecordError, offset);
