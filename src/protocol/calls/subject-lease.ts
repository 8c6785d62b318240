/**
 * The leases that a put with its key in the subject may name. Its sender may have a login for any key prefix of that
 * subject, so the lease must have the longest of them. It is then the login's own.
 */
import { hashTagPrefix } from '../ring/index.js';

/** A login for `web.` also has `{web.`. */
const withoutOpeningBrace = (name: Buffer): Buffer => (name[0] === 0x7b ? name.subarray(1) : name);

/** No login's prefix ends behind `{tag}/`, so the dots of an address or a host name there do not count. */
function longestLoginPrefixOf(key: Buffer): Buffer {
  const tagPrefix = hashTagPrefix(key);
  const start = tagPrefix !== undefined && key[tagPrefix.length] !== 0x2e ? tagPrefix : key;
  return start.subarray(0, start.lastIndexOf('.') + 1);
}

/** The prefix that the name of the lease lacks; undefined if the put may name it. */
export function missingLeasePrefixOf(key: Buffer, name: Buffer): Buffer | undefined {
  // A lease that is named after the tag, as `web.{7}` for `web.{7}.draft`, is that of all logins for the key.
  if (hashTagPrefix(key)?.equals(name)) return undefined;
  const prefix = longestLoginPrefixOf(key);
  const required = withoutOpeningBrace(prefix);
  return withoutOpeningBrace(name).subarray(0, required.length).equals(required) ? undefined : prefix;
}
