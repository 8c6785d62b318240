/** Explains why a connection attempt failed, in the same words for both kinds of connection. */
import { messageOf } from '../../../base/index.js';
import { isLoginRefusal, NotNatsError } from './connection.js';

/**
 * Why a connection attempt failed. `messageTemplate` has the placeholder `PLACES` for the address, so that identical
 * failures of several servers merge into one sentence.
 */
export type DialRefusal = {
  readonly code: 'DENIED' | 'UNREACHABLE';
  readonly messageTemplate: string;
  readonly cause: unknown;
  /**
   * The server closed the connection and its error text was lost, because a write to a closed socket ends reading too.
   */
  readonly isReasonLost?: true;
  /** The cause is a setting, a limit or a credential. It is reported, and retried less often. */
  readonly isPersistent?: true;
  /** The server does not accept the login, or requires one, and no reason is known. */
  readonly isUnauthorized?: boolean;
  /** No known CA has signed the server's certificate. Waiting for the server to start cannot change that. */
  readonly isUnknownCa?: true;
  /** The server may expect the other order of greeting and TLS handshake. */
  readonly isTlsOrderMismatch?: true;
  /** True if a server has turned the attempt down, and false if the peer was silent. Absent without a TCP connection. */
  readonly isRejection?: boolean;
};

/** How far an attempt got. */
export type DialProgress = {
  /** The peer accepted the TCP connection. */
  readonly hasConnected: boolean;
  readonly hasReceivedInfo: boolean;
  /** The TLS handshake has begun. */
  readonly isEncrypted: boolean;
  /** The text of the server's error. */
  readonly lastError: string | undefined;
};

export class DialTimeout extends Error {
  constructor() {
    super('the connection attempt timed out');
  }
}

export const noServerMessage = 'no NATS server answers at PLACES';
export const unreachableRefusal = (messageTemplate: string, cause?: unknown): DialRefusal => ({
  code: 'UNREACHABLE',
  messageTemplate,
  cause,
});

export const noTlsRefusal = unreachableRefusal(
  'NATS at PLACES does not offer TLS; enable TLS on the server, or connect without it',
);
export const wrongServerRefusal = unreachableRefusal('a different NATS server than expected responds at PLACES');

/** OpenSSL reports these when no known CA has signed the certificate. */
const unknownCaCodes: readonly unknown[] = [
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'DEPTH_ZERO_SELF_SIGNED_CERT',
];

export function untrustedRefusal(cause: unknown): DialRefusal {
  const isUnknownCa = unknownCaCodes.includes((cause as NodeJS.ErrnoException | undefined)?.code);
  const advice = isUnknownCa
    ? '; set tls.caFile to the certificate of its CA, or use a config file that does, such as one from `kvctl init --secure`'
    : '';
  return {
    ...unreachableRefusal(`cannot trust NATS at PLACES: ${messageOf(cause)}${advice}`, cause),
    isPersistent: true,
    ...(isUnknownCa && { isUnknownCa }),
  };
}

export const malformedLoginRefusal = (cause: unknown): DialRefusal => ({
  code: 'DENIED',
  messageTemplate: `cannot log in to NATS at PLACES: ${messageOf(cause)}`,
  cause,
  isPersistent: true,
});

/** A server with `handshake_first` waits for the client's handshake, and hangs up after its TLS timeout. */
const noGreetingRefusal = (behavior: string, cause: unknown): DialRefusal => ({
  ...unreachableRefusal(
    `${noServerMessage}: the port accepts connections, but ${behavior} (a server with handshake_first needs nats.tls.handshakeFirst)`,
    cause,
  ),
  isTlsOrderMismatch: true,
});

/** OpenSSL reports these when it reads plain text as a TLS record. */
const plainTextTlsErrorCodes: readonly unknown[] = ['ERR_SSL_WRONG_VERSION_NUMBER', 'ERR_SSL_PACKET_LENGTH_TOO_LONG'];

/** Explains the end of a connection that was not established. */
export function explainDialFailure(progress: DialProgress, cause: Error | undefined): DialRefusal {
  const { lastError: serverError, hasReceivedInfo, hasConnected, isEncrypted } = progress;
  if (serverError !== undefined) {
    const isLoginError = isLoginRefusal(serverError);
    const messageTemplate = `NATS at PLACES refused the ${isLoginError ? 'log-in' : 'connection'}: ${serverError}`;
    const isUnauthorized = /authorization violation/i.test(serverError);
    return {
      code: isLoginError ? 'DENIED' : 'UNREACHABLE',
      messageTemplate,
      cause,
      isPersistent: true,
      ...(isUnauthorized && { isUnauthorized }),
    };
  }
  if (!hasConnected) return unreachableRefusal(noServerMessage, cause);
  if (cause instanceof NotNatsError)
    return unreachableRefusal(`${noServerMessage}: the server there does not speak the NATS protocol`, cause);
  if (!hasReceivedInfo && !isEncrypted)
    return noGreetingRefusal(cause instanceof DialTimeout ? 'sends nothing' : 'closes them', cause);
  if (!hasReceivedInfo && plainTextTlsErrorCodes.includes((cause as NodeJS.ErrnoException | undefined)?.code)) {
    const messageTemplate =
      'cannot begin with TLS at PLACES: nats.tls.handshakeFirst is set, but the server has no handshake_first';
    return { ...unreachableRefusal(messageTemplate, cause), isTlsOrderMismatch: true, isPersistent: true };
  }
  if (cause instanceof DialTimeout) {
    return unreachableRefusal(`${noServerMessage}: the port accepts connections, but sends nothing`, cause);
  }
  // An error of Node.js comes from TLS unless it names a system call, as socket errors do.
  if (isEncrypted && cause !== undefined && !('syscall' in cause)) return untrustedRefusal(cause);
  if (!hasReceivedInfo) return unreachableRefusal(noServerMessage, cause);
  return {
    ...unreachableRefusal(
      'NATS at PLACES refused the connection without giving a reason; see the log of nats-server',
      cause,
    ),
    isReasonLost: true,
    isPersistent: true,
  };
}

/** Sets `isRejection` if the peer has accepted the TCP connection. */
export function withRejectionFlag(
  refusal: DialRefusal,
  { hasConnected, hasReceivedInfo, isEncrypted }: DialProgress,
): DialRefusal {
  if (!hasConnected) return refusal;
  return { ...refusal, isRejection: (hasReceivedInfo || isEncrypted) && !(refusal.cause instanceof DialTimeout) };
}
