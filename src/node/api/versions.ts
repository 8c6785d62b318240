/** Versions of a value in an answer: as many of the newest as find room in the message, and that there are more. */
import type { KeptVersion } from '../../client/direct/index.js';
import { type AnswerFields, type Form, shownVersion } from './answer.js';

/** In protobuf, beside the value. */
const versionOverheadBytes = 48;

const bytesOf = (version: KeptVersion, form: Form): number =>
  form === 'protobuf'
    ? version.value.length + versionOverheadBytes
    : Buffer.byteLength(JSON.stringify(shownVersion(version))) + 1;

/** The newest is there in any case: where it alone has no room, the answer says so. */
export function fittingVersions(fields: AnswerFields, form: Form, room: number): AnswerFields {
  const { versions } = fields;
  if (versions === undefined) return fields;
  let left = room;
  let first = versions.length;
  while (first > 0) {
    left -= bytesOf(versions[first - 1] as KeptVersion, form);
    if (left < 0 && first < versions.length) return { ...fields, versions: versions.slice(first), more: true };
    first--;
  }
  return fields;
}
