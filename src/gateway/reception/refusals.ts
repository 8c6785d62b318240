/** Describes the subscriptions for applications that NATS refuses a node. */
import { formatShortList } from '../../base/text/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import type { UnservedApi } from '../../protocol/wire/index.js';

/** The nodes' own subjects begin with `_kv`, or are inboxes. */
const isPublic = (subject: string, inboxRoot: string): boolean =>
  !subject.startsWith('_kv.') && !subject.startsWith(inboxRoot);

export function refusedSubscriptionsOf(bus: Bus, isOverLimit: boolean): readonly UnservedApi[] {
  const refusals: UnservedApi[] = [];
  const denied = bus.deniedSubjects?.('client') ?? [];
  const inboxRoot = denied.length === 0 ? '' : bus.newInbox().replace(/[^.]*$/, '');
  const subjects = [...new Set(denied.filter((subject) => isPublic(subject, inboxRoot)))].sort();
  if (subjects.length > 0) {
    const text = `${formatShortList(subjects)}, because NATS denies the subscriptions. Permit them to the login of the nodes`;
    refusals.push({ cause: 'denied', text });
  }
  if (isOverLimit) {
    const text =
      'some subjects, because NATS allows too few subscriptions. Raise max_subscriptions, and restart the nodes';
    refusals.push({ cause: 'subscriptionLimit', text });
  }
  return refusals;
}
