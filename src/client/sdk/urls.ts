/** The URLs that `connect` takes. They may contain a password, so no message quotes them. */
import { RingraftError, validateNatsAddress } from '../../base/index.js';

const schemePattern = /^\s*[a-z]+:\/\//i;
/** Such a scheme may promise encryption, but would be dialled as plain TCP. */
const unsupportedSchemePattern = /^\s*(?!(?:nats|tls):)[a-z][a-z\d+.-]*:\/\//i;
const hostAndPortPattern = /^(?:\[[^\]]*\]|[^\s:/?#@]+)(?::\d+)?\/?$/;

const addressOf = (url: string): string =>
  url
    .slice(url.lastIndexOf('@') + 1)
    .replace(schemePattern, '')
    .trim();

/**
 * Splits a list at its commas, except at one inside a password: `nats://user:pass` is no address, and an error about it
 * would show the beginning of the password.
 */
export function splitUrls(list: string): string[] {
  const urls: string[] = [];
  const segments = list.split(',');
  while (segments.length > 0) {
    const [firstSegment = ''] = segments;
    const maySplitPassword =
      /^[^:]*:[^:]*$/.test(firstSegment.replace(schemePattern, '')) &&
      !/@|\//.test(firstSegment.replace(schemePattern, ''));
    const end =
      maySplitPassword && !hostAndPortPattern.test(addressOf(firstSegment))
        ? segments.findIndex((segment) => segment.includes('@'))
        : 0;
    urls.push(segments.splice(0, Math.max(0, end) + 1).join(','));
  }
  return urls;
}

/** Throws BAD_REQUEST for an unknown scheme, or more than a login, a host and a port, which would otherwise be ignored. */
export function serversOfUrls(input: string | URL | readonly unknown[]): string[] {
  const urls = typeof input === 'string' ? splitUrls(input) : [input].flat();
  return urls.map((url, index) => {
    const urlLabel = urls.length === 1 ? 'the URL' : `URL ${index + 1}`;
    if (typeof url !== 'string' && !(url instanceof URL)) {
      throw new RingraftError('BAD_REQUEST', `${urlLabel} must be a string or a URL, not ${typeof url}`);
    }
    const text = String(url);
    const unsupportedReason = validateNatsAddress(text);
    if (unsupportedReason !== undefined) throw new RingraftError('CONFIG', unsupportedReason);
    if (unsupportedSchemePattern.test(text))
      throw new RingraftError('BAD_REQUEST', `${urlLabel} must have the scheme nats:// or tls://`);
    if (text.trim() === '' || hostAndPortPattern.test(addressOf(text))) return text;
    const form = 'nats://[user:password@]host[:port], without a path or query';
    const advice = text.endsWith('.json')
      ? 'to use a config file, call connect({ config: path })'
      : 'pass options as the second argument';
    throw new RingraftError('BAD_REQUEST', `${urlLabel} must have the form ${form}; ${advice}`);
  });
}
