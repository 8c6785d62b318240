/** The self-test of a leaf connection as a standby. The node's client connection publishes the test messages. */
import { emptyBytes, pause, systemClock } from '../../../base/index.js';
import type { Bus, BusMessage } from '../bus.js';
import type { ServerInfo } from '../connections/connection.js';
import type { LeafQueues } from './leaf-queues.js';
import { permitsSubject } from './standby-rules.js';

export const gatewaysProblem =
  'NATS has gateways, so a standby would receive a share of the requests from other NATS clusters. No action is needed';

const pollMs = 10;
const maxPolls = 200;
/** An ordinary member of the queue group would get none of this many messages once in 2^32 tests. */
const precedenceTestMessages = 32;

/**
 * Returns a function to poll whether NATS has processed the client connection's subscriptions. Until then, a test that fails
 * says nothing: in a large account, another leaf login blocks new subscriptions for seconds.
 */
export function subscriptionCheck(bus: Bus): () => boolean {
  let state: 'unknown' | 'flushing' | 'processed' = 'unknown';
  const flush = async (): Promise<void> => {
    state = 'flushing';
    state = await bus.flush('client').then(
      () => 'processed' as const,
      () => 'unknown' as const,
    );
  };
  return () => {
    if (state === 'unknown') void flush();
    return state === 'processed';
  };
}

/** Resolves with false if the connection ends or the time is up first. It counts polls, so that a stalled process does not give up. */
async function waitForMessages(
  { connection }: LeafQueues,
  bus: Bus,
  isDone: () => boolean,
  step = (): void => {},
): Promise<boolean> {
  const isSubscribed = subscriptionCheck(bus);
  for (let polls = 0; polls < maxPolls && !isDone() && !connection.isClosed; polls += isSubscribed() ? 1 : 0) {
    step();
    await pause(systemClock, pollMs);
  }
  return isDone();
}

/**
 * Whether a message arrives on a new subscription. If so, the publisher's server knows all earlier subscriptions of the
 * connection, and all earlier messages have arrived.
 */
async function roundTrip(queues: LeafQueues, bus: Bus): Promise<boolean> {
  const receivedMessages: BusMessage[] = [];
  const testSubscription = {
    subject: bus.newInbox(),
    queue: 'test',
    handler: (message: BusMessage) => receivedMessages.push(message),
  };
  queues.add(testSubscription);
  const publish = (): void => bus.publish('client', testSubscription.subject, emptyBytes);
  const hasArrived = await waitForMessages(queues, bus, () => receivedMessages.length > 0, publish);
  queues.remove(testSubscription);
  return hasArrived;
}

/** Returns why the connection cannot be a standby, or undefined if it can. */
export async function testStandby(
  queues: LeafQueues,
  bus: Bus,
  isBehindOwnServer: boolean,
): Promise<string | undefined> {
  const info = queues.connection.info as ServerInfo;
  if (queues.connection.hasGateways) return gatewaysProblem;
  // `allow_responses` does not cover a request that arrived on another connection.
  if (!permitsSubject('_INBOX.>', info.export))
    return "a standby cannot respond: let the nodes' login publish to _INBOX.>";
  const counts = { standby: 0, clientSubscription: 0 };
  const testSubscription = { subject: bus.newInbox(), queue: 'test', handler: () => counts.standby++ };
  queues.add(testSubscription);
  const clientSubscription = bus.subscribe('client', testSubscription.subject, () => counts.clientSubscription++, {
    queue: testSubscription.queue,
  });
  try {
    const lostMessageProblem = `a test message did not reach the standby in the account ${info.remote_account}: check leafnodes.authorization`;
    if (!(await roundTrip(queues, bus))) return lostMessageProblem;
    // The precedence can be tested only if the connection stands behind this node's own server too.
    if (!isBehindOwnServer) return undefined;
    for (let sentCount = 0; sentCount < precedenceTestMessages; sentCount++)
      bus.publish('client', testSubscription.subject, emptyBytes);
    if (
      !(await waitForMessages(queues, bus, () => counts.clientSubscription + counts.standby >= precedenceTestMessages))
    )
      return lostMessageProblem;
    return counts.standby === 0 ? undefined : `nats-server ${info.version} does not prefer clients to leaf connections`;
  } finally {
    clientSubscription.unsubscribe();
    queues.remove(testSubscription);
  }
}

/** Whether JetStream's default subjects reach the connection. Undefined if no message does. */
export async function testDefaultSubjects(queues: LeafQueues, bus: Bus): Promise<boolean | undefined> {
  let receivedCount = 0;
  // The server would close the connection for a denied subject without a wildcard.
  const testSubscription = { subject: '$JS.API.*', queue: bus.newInbox(), handler: () => receivedCount++ };
  queues.add(testSubscription);
  try {
    if (!(await roundTrip(queues, bus))) return undefined;
    // A node may publish to no other of these subjects.
    bus.publish('client', '$JS.API.INFO', emptyBytes);
    return (await roundTrip(queues, bus)) ? receivedCount > 0 : undefined;
  } finally {
    queues.remove(testSubscription);
  }
}
