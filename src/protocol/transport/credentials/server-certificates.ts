/**
 * Fetches the certificates that a NATS server presents now. An open connection cannot tell: it outlives a reload of the server.
 *
 * Invariant: nothing is sent after the TLS handshake, so the chain need not be trusted, and an expired one can be read.
 */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { isIP, Socket } from 'node:net';
import { connect, type DetailedPeerCertificate } from 'node:tls';
import type { TlsServer } from '../bus.js';
import { type CredentialFiles, maxChainLength } from './credential-files.js';

const maxGreetingLength = 1024 * 1024;

/** Without `handshake_first`, a NATS server sends its INFO line in plain text, before the handshake. */
function readGreeting(socket: Socket): Promise<string> {
  return new Promise((resolve, reject) => {
    let greeting = '';
    const onData = (bytes: Buffer): void => {
      greeting += bytes.toString('latin1');
      if (!greeting.includes('\n') && greeting.length < maxGreetingLength) return;
      socket.off('data', onData);
      resolve(greeting);
    };
    socket
      .on('data', onData)
      .once('close', () => reject(new Error('the server closed the connection without sending INFO')));
  });
}

/** A self-signed certificate is its own `issuerCertificate`. */
function chainOf(leaf: DetailedPeerCertificate): readonly X509Certificate[] {
  const chain: DetailedPeerCertificate[] = [];
  let certificate: DetailedPeerCertificate | undefined = leaf;
  for (; certificate?.raw !== undefined && !chain.includes(certificate); certificate = certificate.issuerCertificate)
    chain.push(certificate);
  return chain.slice(0, maxChainLength).map(({ raw }) => new X509Certificate(raw));
}

/**
 * Returns the chain with the server's own certificate first, or an empty one if the server offers no TLS. Returns
 * undefined if the handshake failed or was aborted.
 */
export async function fetchServerChain(
  { host, port, certificateName }: TlsServer,
  { tls: { certFile, keyFile, handshakeFirst } = {} }: CredentialFiles,
  signal: AbortSignal,
): Promise<readonly X509Certificate[] | undefined> {
  if (signal.aborted) return undefined;
  const socket = new Socket().on('error', () => {});
  const abort = (): void => void socket.destroy();
  signal.addEventListener('abort', abort);
  try {
    // A server that verifies clients logs an error for each handshake without a certificate.
    const clientIdentity = certFile && keyFile ? { cert: await readFile(certFile), key: await readFile(keyFile) } : {};
    signal.throwIfAborted();
    // Throws for a port that is out of range.
    socket.connect({ host, port });
    if (handshakeFirst) await once(socket, 'connect', { signal });
    else if (!/"tls_(?:required|available)":\s*true/.test(await readGreeting(socket))) return [];
    const serverNameOption = isIP(certificateName) === 0 ? { servername: certificateName } : {};
    const tlsSocket = connect({ socket, ...clientIdentity, ...serverNameOption, rejectUnauthorized: false }).on(
      'error',
      () => {},
    );
    await once(tlsSocket, 'secureConnect', { signal });
    const chain = chainOf(tlsSocket.getPeerCertificate(true));
    // Let the server receive the end of the handshake and close first.
    await once(tlsSocket.resume().end(), 'close', { signal }).catch(() => {});
    return chain;
  } catch {
    return undefined;
  } finally {
    signal.removeEventListener('abort', abort);
    socket.destroy();
  }
}
