/** Converts a resume token to the format that release 0.2 reads. */
import { decodeToken, encodeToken, splitToken } from '../../watch/resume-token.js';

/** Throws BAD_REQUEST if the text is not a token. */
export function withoutLineage(token: string): string {
  const position = decodeToken(token);
  return position
    ? encodeToken({ ...position, identity: undefined, failoverNumbers: undefined })
    : splitToken(token).tokenBody;
}
