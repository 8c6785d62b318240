/** Goal: the import paths in the README of release 0.1 lead to today's client. */
import test from '#ava';
import { connectClient } from '../../../src/client/index.js';
import * as library from '../../../src/index.js';
import { connectNats } from '../../../src/transport/index.js';

test('the import paths of release 0.1 export the functions of the library', (t) => {
  t.is(connectClient, library.connectClient);
  t.is(connectNats, library.connectNats);
});
