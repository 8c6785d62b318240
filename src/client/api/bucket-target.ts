/** One bucket under one subject prefix. An application has no cluster map, so it learns the bucket's kind from responses. */
import type { Random } from '../../base/index.js';
import { ClientSessions } from '../core/index.js';
import type { RequestForms } from './request-forms.js';

export class ApiBucketTarget {
  readonly sessions: ClientSessions;
  /** As of the last response that showed it, and undefined before. A leaderless bucket has no sessions and no call order. */
  isLeaderless: boolean | undefined = undefined;
  /** Before this time, values are expected to be too large for a session to remember the results of reads. */
  hasLargeValuesUntilMs = Number.NEGATIVE_INFINITY;

  constructor(
    readonly prefix: string,
    readonly bucket: string,
    readonly requestForms: RequestForms,
    random: Random,
  ) {
    this.sessions = new ClientSessions(random);
  }
}
