/**
 * Fits the versions of a value into a response: keeps as many of the newest as fit, and sets `more` if some are
 * dropped.
 */
import type { KeptVersion } from '../../../client/core/index.js';
import { formatVersion, type ResponseFields, type WireForm } from './response.js';

/** The protobuf size of a version apart from its value. */
const versionOverheadBytes = 48;

const bytesOf = (version: KeptVersion, form: WireForm): number =>
  form === 'protobuf'
    ? version.value.length + versionOverheadBytes
    : Buffer.byteLength(JSON.stringify(formatVersion(version))) + 1;

/** The newest version is always kept. If it alone is too large, the response becomes a TOO_LARGE error. */
export function trimVersionsToFit(fields: ResponseFields, form: WireForm, freeBytes: number): ResponseFields {
  const { versions } = fields;
  if (versions === undefined) return fields;
  let remainingBytes = freeBytes;
  let firstKeptIndex = versions.length;
  while (firstKeptIndex > 0) {
    remainingBytes -= bytesOf(versions[firstKeptIndex - 1] as KeptVersion, form);
    if (remainingBytes < 0 && firstKeptIndex < versions.length)
      return { ...fields, versions: versions.slice(firstKeptIndex), more: true };
    firstKeptIndex--;
  }
  return fields;
}
