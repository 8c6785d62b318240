/** A write that the leader refused as too large for its bucket. It is in the log so that its request id keeps one outcome. */
import { codeNumber } from '../../../protocol/wire/index.js';
import { type Effect, refused } from './effect.js';

const tooLarge = codeNumber('TOO_LARGE');

export const refuse: Effect = () => refused(tooLarge, undefined);
