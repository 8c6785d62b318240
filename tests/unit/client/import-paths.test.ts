/** Goal: the import paths in the README of release 0.1 lead to today's client. */
import test from '#ava';
import * as library from '../../../src/index.js';

/** The build writes these files, so they have no source. */
const importBuilt = (path: string) => import(`../../../src/${path}/index.js`);

test('the import paths of release 0.1 export the functions of the library', async (t) => {
  t.is((await importBuilt('client')).connectClient, library.connectClient);
  t.is((await importBuilt('transport')).connectNats, library.connectNats);
});
