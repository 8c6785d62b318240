/** What counts as a failed operation in a measurement: every error, since the load is to go on whatever happens. */
import { isRingraftError } from '../../src/base/index.js';
import type { Failure } from '../../src/tools/load-generator/index.js';

export const anyFailure = (error: unknown): Failure =>
  isRingraftError(error) ? error : { code: 'UNEXPECTED', happened: 'unknown' };
