import { systemClock } from '../../../../src/base/index.js';
import type { JetStreamDeps } from '../../../../src/gateway/jetstream-api/streams.js';
import { stubRouter, unused } from '../../../support/fakes/stubs.js';

export const jetStreamDepsOf = (given: Partial<JetStreamDeps>): JetStreamDeps => ({
  router: stubRouter(),
  orderedReads: { read: unused },
  bucketCounter: { totalsOf: unused },
  clock: systemClock,
  managesBuckets: false,
  ...given,
});
