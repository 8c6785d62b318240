/** For a node that leads a shard in which a transaction has locked keys: the way to where it is decided, and to its other shards. */

import { Branch, type Decision, type KeyLock, OperationKind } from '../../../protocol/wire/index.js';
import { readOperation } from '../operation-builder.js';
import type { Coordinator } from './coordinator.js';
import type { Submit } from './steps.js';

/** Somebody waits for it. */
const askMs = 1000;

export class PrimaryClient {
  constructor(
    private readonly submit: Submit,
    private readonly coordinator: Pick<Coordinator, 'finish' | 'settle'>,
  ) {}

  /** What home has decided for the attempt; `None`: nothing by now. */
  async decisionFor({ home, attempt }: KeyLock): Promise<Branch> {
    const question = readOperation(home.bucketId, home.key, { consistency: 'linearizable' }, OperationKind.Decision);
    const { found, number } = await this.submit({ ...question, value: attempt }, askMs);
    return found ? (number as Branch) : Branch.None;
  }

  /** The same, and from here on that stands for ever. */
  async settle({ home, attempt }: KeyLock): Promise<Branch> {
    return this.coordinator.settle(home, attempt, askMs);
  }

  /** Has the other shards do what was decided; resolves once they have. */
  async finish({ home, attempt, keys, branch }: Decision & { readonly attempt: Buffer }): Promise<void> {
    await this.coordinator.finish(home, attempt, keys, branch);
  }
}
