/** Goal: a boolean flag follows its explicit value, or the command is refused; no value has the opposite effect. */
import test from '#ava';
import { FakeClient, fakeServerEnv, kvctl } from '../../../../support/fakes/fake-client.js';

const switchOf = async (words: readonly string[], env: Record<string, string> = fakeServerEnv) => {
  const client = new FakeClient();
  const { code, err } = await kvctl(['get', 'k', ...words], { client, env });
  const { available } = (client.calls.at(-1)?.options ?? {}) as { readonly available?: boolean };
  return { code, err, available, calls: client.calls.length };
};

test('every word for on turns a switch on, every word for off turns it off, and the last one counts', async (t) => {
  for (const word of ['on', 'yes', 'true', '1', 'ON']) {
    t.is((await switchOf([`--available=${word}`])).available, true, word);
  }
  for (const word of ['off', 'no', 'false', '0'])
    t.is((await switchOf([`--available=${word}`])).available, false, word);
  t.is((await switchOf(['--available=on', '--no-available'])).available, false);
  t.is((await switchOf(['--no-available', '--available=on'])).available, true);
});

test('any other value is refused with the valid ones, and nothing is sent', async (t) => {
  for (const [word, said] of [
    ['maybe', 'maybe'],
    ['', 'empty'],
  ]) {
    const { code, err, calls } = await switchOf([`--available=${word}`]);
    t.regex(err, new RegExp(`^kvctl: BAD_REQUEST: --available .* not ${said}\n$`));
    t.is(code, 2);
    t.is(calls, 0);
  }
});

test('variables are read in the same way', async (t) => {
  const withVariable = (word: string) => switchOf([], { ...fakeServerEnv, KVCTL_AVAILABLE: word });
  t.is((await withVariable('yes')).available, true);
  t.is((await withVariable('off')).available, false);
  const { code, err, calls } = await withVariable('maybe');
  t.regex(err, /^kvctl: BAD_REQUEST: KVCTL_AVAILABLE .* not maybe\n$/);
  t.is(code, 2);
  t.is(calls, 0);
});

test('--dry-run=yes removes nothing, and -y=no confirms nothing', async (t) => {
  const client = new FakeClient();
  await client.put('default', 'a/1', 'v');
  const tried = await kvctl(['del', '--prefix', 'a/', '--dry-run=yes', '-y'], { client });
  t.is(tried.code, 0, tried.err);
  const asked = await kvctl(['del', '--prefix', 'a/', '-y=no'], { client });
  t.regex(asked.err, /Standard input is not a terminal, so pass --yes/);
  t.is((await client.get('default', 'a/1'))?.value.toString(), 'v');
  const agreed = await kvctl(['del', '--prefix', 'a/', '-y=on'], { client });
  t.is(agreed.code, 0, agreed.err);
  t.is(await client.get('default', 'a/1'), undefined);
});

test('what looks like a switch and is a value stays as it is', async (t) => {
  const client = new FakeClient();
  await kvctl(['put', 'k', '--', '--available=yes'], { client });
  t.is((await client.get('default', 'k'))?.value.toString(), '--available=yes');
  t.regex((await kvctl(['get', 'k', '--help=on'])).out.toString(), /^kvctl get/);
});
