/** Types that release 0.3 exports and that the public API no longer mentions. Programs may still import them. */
import type { Operation, OperationResult } from '../../../protocol/wire/index.js';

export type Submit = (operation: Operation, timeoutMs: number) => Promise<OperationResult>;
