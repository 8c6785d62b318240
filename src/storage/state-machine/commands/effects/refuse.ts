/**
 * Refuse: a write that the leader rejected as too large for its bucket, or a page that the bucket does not take. It is
 * logged so that all attempts of the write get a single outcome.
 */
import { codeNumber } from '../../../../protocol/wire/index.js';
import { type CommandEffect, refusedOutcome } from '../effect.js';

const tooLargeCode = codeNumber('TOO_LARGE');

export const refuse: CommandEffect = () => refusedOutcome(tooLargeCode, undefined);
