/** Certificates and user JWTs in kvctl's own files that have expired or expire within 30 days. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { messageOf } from '../../base/index.js';

const warningPeriodMs = 30 * 86_400_000;

export type CredentialFiles = {
  readonly credentialsFile?: string | undefined;
  readonly tls?: { readonly caFile?: string | undefined; readonly certFile?: string | undefined } | undefined;
};

type Expiry = { readonly name: string; readonly atMs: number };

const certificatesIn = (text: string): Expiry[] =>
  (text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []).map((pem) => {
    const { subject, validTo } = new X509Certificate(pem);
    return { name: `certificate ${JSON.stringify(subject ?? '')}`, atMs: Date.parse(validTo) };
  });

function loginsIn(text: string): Expiry[] {
  const claims = /^\s*eyJ[\w-]+\.([\w-]+)\./m.exec(text)?.[1];
  if (claims === undefined) return [];
  const { exp } = JSON.parse(Buffer.from(claims, 'base64url').toString()) as { exp?: unknown };
  return typeof exp === 'number' && exp > 0 ? [{ name: 'login', atMs: exp * 1000 }] : [];
}

function warningsOf(path: string | undefined, parse: (text: string) => Expiry[], nowMs: number): string[] {
  if (path === undefined) return [];
  try {
    return parse(readFileSync(path, 'utf8'))
      .filter(({ atMs }) => atMs - nowMs <= warningPeriodMs)
      .map(({ name, atMs }) => {
        const verb = atMs < nowMs ? 'expired' : 'expires';
        return `the ${name} in ${path} ${verb} at ${new Date(atMs).toISOString()}`;
      });
  } catch (error) {
    return [`cannot read the expiry date in ${path}: ${messageOf(error)}`];
  }
}

export const expiryWarnings = (files: CredentialFiles | undefined, nowMs: number): string[] => [
  ...warningsOf(files?.tls?.caFile, certificatesIn, nowMs),
  ...warningsOf(files?.tls?.certFile, certificatesIn, nowMs),
  ...warningsOf(files?.credentialsFile, loginsIn, nowMs),
];
