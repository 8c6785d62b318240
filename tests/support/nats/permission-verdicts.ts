/** Finds out whether nats-server permits a user to publish or subscribe. */
import type { NatsConnection } from 'nats';

/** The server's verdict on a message or a subscription, read in connection order. */
async function verdict(user: NatsConnection, attempt: () => void): Promise<string> {
  const statuses = user.status()[Symbol.asyncIterator]();
  let result = 'permitted';
  const listening = statuses.next().then(({ value }) => {
    result = `${value?.data} ${value?.permissionContext?.operation} ${value?.permissionContext?.subject}`;
  });
  attempt();
  await user.flush();
  await new Promise((resolve) => setImmediate(resolve));
  void listening;
  return result;
}

export const publishVerdict = (user: NatsConnection, subject: string): Promise<string> =>
  verdict(user, () => user.publish(subject, 'x'));

export const subscribeVerdict = (user: NatsConnection, subject: string, queue = ''): Promise<string> =>
  verdict(user, () => void user.subscribe(subject, { callback: () => {}, ...(queue === '' ? {} : { queue }) }));
