/** In a measurement every error counts as a failed operation, because the load must continue whatever happens. */
import { isRingraftError } from '../../../src/base/index.js';
import type { OperationFailure } from '../../../src/tools/load-generator/index.js';

export const toFailure = (error: unknown): OperationFailure =>
  isRingraftError(error) ? error : { code: 'UNEXPECTED', happened: 'unknown' };
