/** Goal: the check of transfers finds each fault that it names. Method: a store in a map, with one fault at a time. */
import test from '#ava';
import type {
  TransactionOptions,
  TransactionRequest,
  TransactionResult,
} from '../../../../src/protocol/calls/index.js';
import { served, stubClient } from '../../../support/fakes/stubs.js';
import { TransferBursts, transfersPerCycle } from '../../../support/transfer-bursts.js';

type Fault = 'none' | 'forgets ids' | 'applies twice' | 'applies in part' | 'denies what happened';

async function violationsWith(fault: Fault): Promise<string> {
  const values = new Map<string, string>();
  const responses = new Map<string | undefined, TransactionResult>();
  const transact = async (_: string, request: TransactionRequest, { requestId }: TransactionOptions = {}) => {
    const recorded = requestId === undefined || fault === 'forgets ids' ? undefined : responses.get(requestId);
    if (recorded !== undefined) return recorded;
    const succeeded = (request.if ?? []).every(({ bucket, key }) => values.has(`${bucket} ${key}`));
    const keys = succeeded ? (request.do ?? []).map(({ bucket, key }) => `${bucket} ${key}`) : [];
    const increment = (key: string) => {
      const number = Number(values.get(key) ?? 0) + (fault === 'applies twice' ? 2 : 1);
      values.set(key, String(number));
      return { bucket: '', key: Buffer.from(key), op: 'incr', found: true, number } as const;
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
  const client = stubClient({
    transact,
    put: async (bucket, key, value) => ({ revision: values.set(`${bucket} ${key}`, String(value)).size }),
    get: async (bucket, key) => ({ ...served, revision: 1, value: Buffer.from(values.get(`${bucket} ${key}`) ?? '') }),
  });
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
