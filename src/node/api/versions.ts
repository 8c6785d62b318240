/**
 * Fits the versions of a value into a response: keeps as many of the newest as fit, and sets `more` if some are
 * dropped.
 */
import type { KeptVersion } from '../../client/core/index.js';
import { type AnswerFields, type Form, shownVersion } from './response.js';

/** The protobuf size of a version apart from its value. */
const versionOverheadBytes = 48;

const bytesOf = (version: KeptVersion, form: Form): number =>
  form === 'protobuf'
    ? version.value.length + versionOverheadBytes
    : Buffer.byteLength(JSON.stringify(shownVersion(version))) + 1;

/** The newest version is always kept. If it alone is too large, the response becomes a TOO_LARGE error. */
export function fittingVersions(fields: AnswerFields, form: Form, freeBytes: number): AnswerFields {
  const { versions } = fields;
  if (versions === undefined) return fields;
  let left = freeBytes;
  let first = versions.length;
  while (first > 0) {
    left -= bytesOf(versions[first - 1] as KeptVersion, form);
    if (left < 0 && first < versions.length) return { ...fields, versions: versions.slice(first), more: true };
    first--;
  }
  return fields;
}
