/** File arguments of import and export. */
import { RingraftError } from '../../../../base/index.js';
import { isUrlLike } from '../../../backup-targets/index.js';
import { type Arguments, optionalStringArg } from '../../frame/command.js';

/** Rejects a URL in any of the arguments listed in `names`. */
export function refuseUrls(args: Arguments, names: readonly string[]): void {
  for (const path of names.map((name) => optionalStringArg(args, name))) {
    if (path === undefined || !isUrlLike(path)) continue;
    const advice = 'Use a local file, or pipe the data to or from another program';
    throw new RingraftError('BAD_REQUEST', `URLs are not supported here: ${path}. ${advice}`);
  }
}
