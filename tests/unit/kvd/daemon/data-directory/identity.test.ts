/** Goal: a data directory is opened only by its own node, in a version that can read its format. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { isRingraftError, newestFeatureLevel } from '../../../../../src/base/index.js';
import { claimDataDirectory } from '../../../../../src/kvd/daemon/data-directory/identity.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

const identity = { cluster: 'demo', nodeId: 'n1' };
const newer = newestFeatureLevel + 1;
const textIn = (directory: string): string => readFileSync(join(directory, 'identity.json'), 'utf8');

test('a new directory has the first format, and later ones once it is marked for them', (t) =>
  inDirectory('identity', async (directory) => {
    const claimed = await claimDataDirectory(directory, identity);
    t.is(claimed.current, 1);
    t.is(textIn(directory), '{"formatVersion":1,"cluster":"demo","nodeId":"n1"}');
    await Promise.all([claimed.raise(2), claimed.raise(1), claimed.raise(2)]);
    t.is(claimed.current, 2);
    t.is(textIn(directory), '{"formatVersion":2,"cluster":"demo","nodeId":"n1"}');
    t.is((await claimDataDirectory(directory, identity)).current, 2, 'after a restart');
    await claimed.raise(1);
    t.is((await claimDataDirectory(directory, identity)).current, 2, 'it never falls');
  }));

test('formats that this version does not read, and other nodes, are refused by name', (t) =>
  inDirectory('identity', async (directory) => {
    const refusal = async (text: string): Promise<string> => {
      writeFileSync(join(directory, 'identity.json'), text);
      const error: unknown = await claimDataDirectory(directory, identity).catch((reason: unknown) => reason);
      return isRingraftError(error) ? `${error.code} ${error.message.replace(directory, 'it')}` : String(error);
    };
    const other = (fields: object): string => JSON.stringify({ formatVersion: 1, ...identity, ...fields });
    t.is(
      await refusal(other({ formatVersion: newer })),
      `CORRUPT it has data format ${newer}, but this kvd reads only 1 to ${newer - 1}: upgrade kvd`,
    );
    t.is(
      await refusal(other({ formatVersion: 0 })),
      `CORRUPT it has data format 0, but this kvd reads only 1 to ${newer - 1}: identity.json is damaged. Restore the file, or start the node with an empty directory if other nodes have its data`,
    );
    t.regex(await refusal(other({ nodeId: 'n2' })), /^LOCKED it belongs to node n2 of cluster demo/);
    t.regex(await refusal('{'), /^CORRUPT .* not valid JSON/);
  }));
