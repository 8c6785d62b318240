/** What subscriptions on client connections and on leaf connections have in common. */
import { RingraftError } from '../../base/index.js';
import { isInternalSubject } from '../wire/index.js';
import type { BusMessage, BusSubscription, SubscribeOptions } from './bus.js';

const maxWeight = 1024;

/** NATS does not check who may publish on a reply subject, so a response must never go to an internal one. */
export const withoutInternalReply = (message: BusMessage): BusMessage =>
  isInternalSubject(message.replyTo) ? { ...message, replyTo: undefined } : message;

/** The client protocol has no weights, so this subscribes repeatedly. */
export function subscribeWeighted(
  { queue, weight = 1 }: SubscribeOptions,
  subscribe: () => BusSubscription,
): BusSubscription {
  if (weight === 1) return subscribe();
  if (!queue) throw new RingraftError('BAD_REQUEST', 'the option weight requires the option queue');
  if (!Number.isInteger(weight) || weight < 1 || weight > maxWeight) {
    throw new RingraftError('BAD_REQUEST', `invalid weight ${weight}: it must be an integer from 1 to ${maxWeight}`);
  }
  const subscriptions = Array.from({ length: weight }, subscribe);
  return {
    get refusal() {
      return subscriptions[0]?.refusal;
    },
    unsubscribe: () => {
      for (const subscription of subscriptions) subscription.unsubscribe();
    },
    drain: async () => {
      await Promise.all(subscriptions.map((subscription) => subscription.drain()));
    },
  };
}
