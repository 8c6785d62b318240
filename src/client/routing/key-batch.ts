/** Runs the calls of one key's batch one after the other. */
import type { Happened } from '../../base/index.js';
import type { OperationResult } from '../../protocol/wire/index.js';
import type { KeyCall } from '../core/index.js';
import type { KeyRouter } from './key-router.js';
import { RoutedCall } from './routed-call.js';

class BatchedCall extends RoutedCall {
  onEnd = (): void => {};

  override resolve(result: OperationResult): void {
    super.resolve(result);
    this.onEnd();
  }

  override reject(error: Error): void {
    super.reject(error);
    this.onEnd();
  }

  override cancel(): Happened {
    this.onEnd();
    return super.cancel();
  }
}

export async function runKeyBatch(router: KeyRouter, calls: readonly KeyCall[]): Promise<void> {
  for (const call of calls) {
    if (call.isSettled) continue;
    await new Promise<void>((resolve) => {
      const routed = new BatchedCall(router, call);
      routed.onEnd = resolve;
      router.start(routed);
    });
  }
}
