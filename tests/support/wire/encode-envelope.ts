import { concatChunks } from '../../../src/base/index.js';
import { encodeEnvelopeChunks } from '../../../src/protocol/wire/index.js';

/** Encodes an envelope into one buffer, as its receiver gets it. */
export const encodeEnvelope = (...args: Parameters<typeof encodeEnvelopeChunks>): Buffer =>
  concatChunks(encodeEnvelopeChunks(...args));
