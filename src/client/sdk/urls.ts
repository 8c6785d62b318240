/** The URLs that `connect` takes. They may contain a password, so no message quotes them. */
import { RingraftError, whyNotNatsAddress } from '../../base/index.js';

const scheme = /^\s*[a-z]+:\/\//i;
/** Such a scheme may promise encryption, but would be dialled as plain TCP. */
const otherScheme = /^\s*(?!(?:nats|tls):)[a-z][a-z\d+.-]*:\/\//i;
const hostAndPort = /^(?:\[[^\]]*\]|[^\s:/?#@]+)(?::\d+)?\/?$/;

const placeIn = (url: string): string =>
  url
    .slice(url.lastIndexOf('@') + 1)
    .replace(scheme, '')
    .trim();

/**
 * Splits a list at its commas, except at one inside a password: `nats://user:pass` is no address, and an error about it
 * would show the beginning of the password.
 */
export function splitUrls(list: string): string[] {
  const urls: string[] = [];
  const pieces = list.split(',');
  while (pieces.length > 0) {
    const [first = ''] = pieces;
    const isCut = /^[^:]*:[^:]*$/.test(first.replace(scheme, '')) && !/@|\//.test(first.replace(scheme, ''));
    const end = isCut && !hostAndPort.test(placeIn(first)) ? pieces.findIndex((piece) => piece.includes('@')) : 0;
    urls.push(pieces.splice(0, Math.max(0, end) + 1).join(','));
  }
  return urls;
}

/** Throws BAD_REQUEST for an unknown scheme, or more than a login, a host and a port, which would otherwise be ignored. */
export function serversOfUrls(given: string | URL | readonly unknown[]): string[] {
  const urls = typeof given === 'string' ? splitUrls(given) : [given].flat();
  return urls.map((url, at) => {
    const which = urls.length === 1 ? 'the URL' : `URL ${at + 1}`;
    if (typeof url !== 'string' && !(url instanceof URL)) {
      throw new RingraftError('BAD_REQUEST', `${which} must be a string or a URL, not ${typeof url}`);
    }
    const text = String(url);
    const unsupported = whyNotNatsAddress(text);
    if (unsupported !== undefined) throw new RingraftError('CONFIG', unsupported);
    if (otherScheme.test(text))
      throw new RingraftError('BAD_REQUEST', `${which} must have the scheme nats:// or tls://`);
    if (text.trim() === '' || hostAndPort.test(placeIn(text))) return text;
    const form = 'nats://[user:password@]host[:port], without a path or query';
    throw new RingraftError('BAD_REQUEST', `${which} must have the form ${form}; pass options as the second argument`);
  });
}
