/**
 * Responds for a node until its Raft groups start. Other starting nodes ask whether the cluster exists
 * (`bootstrap.ts`), and have the data directory marked (`upgrade-barrier.ts`).
 */
import { isRingraftError, lowestServedLevel, messageOf, RingraftError } from '../../../base/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import {
  type AdminResponse,
  errorResponse,
  type FoundingResponse,
  parseAdminRequest,
} from '../../../protocol/wire/index.js';
import type { DirectoryLevel } from '../../multiraft/index.js';

export type StartupResponderDeps = {
  readonly bus: Bus;
  readonly directory: DirectoryLevel;
};

export type StartupState = {
  readonly founding: () => FoundingResponse;
  /** Why other requests are refused. */
  readonly waitReason: () => string;
};

/** What a node that has no map reports about itself. */
export const stateWithoutMap = (
  { clusterId }: DirectoryLevel,
  hasData = false,
  foundingId?: string,
): FoundingResponse =>
  hasData ? { founding: 'established', clusterId } : { founding: 'new', clusterId: foundingId ?? null };

/** Returns the function that ends the service. */
export function respondWhileStarting(
  { bus, directory }: StartupResponderDeps,
  subject: string,
  { founding, waitReason }: StartupState,
): () => void {
  let isOpen = true;
  const responseTo = async (payload: Buffer): Promise<AdminResponse> => {
    const request = parseAdminRequest(payload);
    if (request.op !== 'founding') return errorResponse(new RingraftError('NO_LEADER', waitReason()));
    if (request.marksDirectory === true) await directory.raise(lowestServedLevel);
    return { ...founding(), dataFormat: directory.current };
  };
  const subscription = bus.subscribe('client', subject, ({ payload, replyTo }) => {
    void responseTo(payload)
      .catch((error: unknown) =>
        errorResponse(isRingraftError(error) ? error : new RingraftError('BUSY', messageOf(error))),
      )
      .then((response) => {
        if (isOpen && replyTo !== undefined) bus.publish('client', replyTo, Buffer.from(JSON.stringify(response)));
      });
  });
  return () => {
    isOpen = false;
    subscription.unsubscribe();
  };
}
