import type { Clock } from './clock.js';
import type { Logger } from './logger.js';
import type { Random } from './random.js';

/**
 * What a component gets from its surroundings, and what a simulation replaces. A component's `Deps` type picks the
 * members that it needs.
 */
export type Runtime = { readonly clock: Clock; readonly logger: Logger; readonly random: Random };
