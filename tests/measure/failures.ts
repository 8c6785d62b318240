/** In a measurement every error counts as a failed operation, because the load must continue whatever happens. */
import { isRingraftError } from '../../src/base/index.js';
import type { Failure } from '../../src/tools/load-generator/index.js';

export const anyFailure = (error: unknown): Failure =>
  isRingraftError(error) ? error : { code: 'UNEXPECTED', happened: 'unknown' };
