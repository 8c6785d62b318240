import { type NodeId, RingraftError } from '../../../base/index.js';

/**
 * Another process has taken over the name of this running node. The code is not LOCKED, so that a service manager
 * restarts kvd: the other process may be gone, and otherwise that start is refused.
 */
export class SupersededError extends RingraftError {
  constructor(nodeId: NodeId, supersededBy: string) {
    super(
      'CLOSED',
      `node ${nodeId} has been superseded by ${supersededBy}. To use this data directory again, stop that process and restart this one`,
    );
  }
}

export const isSupersededError = (error: unknown): error is SupersededError => error instanceof SupersededError;
