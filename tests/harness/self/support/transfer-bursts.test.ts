/** Goal: the check of transfers finds each fault that it names. Method: a store in a map, with one fault at a time. */
import test from '#ava';
import type { KeyClient } from '../../../../src/client/core/index.js';
import type { TransactionOptions, TransactionRequest } from '../../../../src/protocol/calls/index.js';
import { TransferBursts, transfersPerCycle } from '../../../support/transfer-bursts.js';

type Fault = 'none' | 'forgets ids' | 'applies twice' | 'applies in part' | 'denies what happened';

async function violationsWith(fault: Fault): Promise<string> {
  const values = new Map<string, string>();
  const responses = new Map<string | undefined, object>();
  const transact = async (_: string, request: TransactionRequest, { requestId }: TransactionOptions) => {
    if (requestId !== undefined && fault !== 'forgets ids' && responses.has(requestId)) return responses.get(requestId);
    const succeeded = (request.if ?? []).every(({ bucket, key }) => values.has(`${bucket} ${key}`));
    const keys = succeeded ? (request.do ?? []).map(({ bucket, key }) => `${bucket} ${key}`) : [];
    const increment = (key: string) => {
      const number = Number(values.get(key) ?? 0) + (fault === 'applies twice' ? 2 : 1);
      values.set(key, String(number));
      return { number };
    };
    if (keys.some((key) => values.get(key) === 'text')) {
      if (fault === 'applies in part') increment(keys[0] as string);
      throw { code: 'BAD_REQUEST', happened: 'no' };
    }
    const response = { succeeded, results: keys.map(increment) };
    if (fault === 'denies what happened' && requestId === undefined) throw { code: 'TIMEOUT', happened: 'no' };
    responses.set(requestId, response);
    return response;
  };
  const client = {
    transact,
    put: async (bucket: string, key: string, value: string) => values.set(`${bucket} ${key}`, value),
    get: async (bucket: string, key: string) => ({ value: values.get(`${bucket} ${key}`) }),
  } as unknown as KeyClient;
  const violations: string[] = [];
  const transfers = new TransferBursts('run', (description) => violations.push(description));
  await transfers.prepare(client);
  await transfers.burst(client, transfersPerCycle, 1000);
  await transfers.verify([client], transfersPerCycle, 1000);
  return violations.join('\n');
}

test('a correct store passes, and each fault is named', async (t) => {
  t.is(await violationsWith('none'), '');
  t.regex(await violationsWith('forgets ids'), /got \[false,\[\]\], and \[true.* when it was repeated/);
  t.regex(await violationsWith('applies twice'), /\(acknowledged\) was debited 2 times.*shared counter is 40/s);
  t.regex(await violationsWith('applies in part'), /\(refused\) was debited 1 times and credited 0 times/);
  t.regex(await violationsWith('denies what happened'), /\(refused\) was debited 1 times and credited 1 times/);
});
