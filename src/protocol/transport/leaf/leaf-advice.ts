/** Names the setting of nats-server that makes a leaf connection fail. The server's own errors name none. */
import { isLoginRefusal } from '../connections/connection.js';
import { maxAnnouncedSubjects } from '../wire-client/subject-set.js';
import type { WireConnection } from '../wire-client/wire-connection.js';

/** `connection` has failed before its login was accepted. `requiresTls`: the node's configuration requires TLS. */
export function leafAdvice({ lastError = '', info, isEncrypted }: WireConnection, requiresTls: boolean): string {
  if (info !== undefined && !info.info_on_connect) return portAdvice;
  if (/minimum version/i.test(lastError)) return "leafnodes.min_version must not exceed the server's own version";
  if (/authentication timeout/i.test(lastError)) return 'raise leafnodes.authorization.timeout';
  if (/maximum account/i.test(lastError)) return "raise the account's limit of leaf connections";
  if (isLoginRefusal(lastError)) {
    const settings = `leafnodes.authorization${info?.tls_verify ? ', leafnodes.tls.verify_and_map' : ''}`;
    return `${settings} and the user's allowed_connection_types must admit the node, without proxy_required`;
  }
  if (info?.tls_verify) return 'leafnodes.tls must match nats.tls, and its verify and pinned_certs accept the certFile';
  if (isEncrypted || requiresTls) return 'leafnodes.tls must match nats.tls';
  return info === undefined ? `${portAdvice}, with tls:// for leafnodes.tls.handshake_first` : portAdvice;
}

/** The login was accepted, but a test message to an inbox of the node did not arrive. */
export const lostMessageAdvice = ({ info, subscribedSubjects }: WireConnection): string =>
  subscribedSubjects?.isFull
    ? `NATS announces more than ${maxAnnouncedSubjects} subjects to it; let its login publish only to the inboxes of the store's clients and nodes`
    : `it is in the account ${info?.remote_account}, but must be in the account of the nodes (leafnodes.authorization.account), with permissions to publish to inboxes`;

export const portAdvice = 'jetstreamLeafServers must name the address of leafnodes.listen or leafnodes.port';
