import { joined } from '../../src/base/index.js';
import { envelopePieces } from '../../src/protocol/wire/index.js';

/** Encodes an envelope into one buffer, as its receiver gets it. */
export const encodeEnvelope = (...all: Parameters<typeof envelopePieces>): Buffer => joined(envelopePieces(...all));
