/** An application's login on the simulated network. */
import { type Clock, RingraftError } from '../../../src/base/index.js';
import { parseViolation } from '../../../src/protocol/transport/connections/connection.js';
import type { Bus } from '../../../src/protocol/transport/index.js';
import { parseGrant } from '../../../src/tools/security/grants.js';
import { applicationPermissions } from '../../../src/tools/security/permissions.js';
import { matches } from '../../support/fakes/local-bus.js';

/** Makes the bus deny what the generated permissions for these grants deny, as nats-server does. */
export function logIn(
  bus: Bus,
  clock: Clock,
  grants: readonly string[],
  onDenied?: (subject: string) => void,
  keepsPermission = (_pattern: string) => true,
): void {
  const roots = { cluster: 'sim', subjectPrefix: 'kv' };
  const permissions = applicationPermissions({ name: 'x', grants: grants.map(parseGrant) }, roots);
  const allowedPatterns = permissions.publish.filter(keepsPermission).map((pattern) => pattern.split('.'));
  const listeners: Parameters<Bus['onError']>[0][] = [];
  const publish = bus.publish.bind(bus);
  Object.assign(bus, {
    onError: (listener) => void listeners.push(listener),
    publish: (lane, subject, ...otherArgs) => {
      const tokens = subject.split('.');
      if (allowedPatterns.some((pattern) => matches(pattern, tokens))) return publish(lane, subject, ...otherArgs);
      onDenied?.(subject);
      // For printable ASCII, the server quotes a subject as JSON does.
      const violation = parseViolation(`Permissions Violation for Publish to ${JSON.stringify(subject)}`);
      const error = new RingraftError('DENIED', 'not permitted', { fields: { subject: violation?.subject } });
      clock.after(1, () => listeners.map((listener) => listener(lane, error)));
    },
  } satisfies Record<'onError', (listener: (typeof listeners)[number]) => void> & Pick<Bus, 'publish'>);
}
