/** Chooses the admission controller of a request, by the `admission` that its endpoint names. */
import type { BusMessage } from '../../../protocol/transport/index.js';
import { keyBatchHeader } from '../../../protocol/wire/index.js';
import type { ApiEndpoint } from '../endpoint.js';
import { isCountingFind } from '../ranges/find.js';
import { peekFields } from '../requests/request.js';
import type { Responder } from '../responder.js';
import type { EndpointBinding } from '../watch/long-poll-request.js';
import type { AdmissionController } from './admission.js';
import type { LeaderlessSubjects } from './leaderless-subjects.js';
import type { RangeReadAdmission } from './range-read-admission.js';
import type { WatchAdmission } from './watch-admission.js';

export type AdmissionChooser = (binding: EndpointBinding, message: BusMessage) => AdmissionController;

export function admissionChoosers(deps: {
  readonly responder: Responder;
  readonly rangeReadAdmission: RangeReadAdmission;
  readonly watchAdmission: WatchAdmission;
  readonly leaderlessSubjects: LeaderlessSubjects;
}): Readonly<Record<ApiEndpoint['admission'], AdmissionChooser>> {
  const { responder, watchAdmission, leaderlessSubjects } = deps;
  const { pageAdmission, countAdmission } = deps.rangeReadAdmission;
  const unlessLeaderless =
    (admission: AdmissionController): AdmissionChooser =>
    ({ subjectRoot }, { subject }) =>
      leaderlessSubjects.isLeaderless(subject, subjectRoot) ? responder.leaderlessAdmission : admission;
  const keys = unlessLeaderless(responder.keyRequestAdmission);
  return {
    keys,
    renewals: unlessLeaderless(responder.renewalAdmission),
    // A batch of operations on one key comes on the subject of transactions, but counts as a key request.
    transactions: (binding, message) =>
      message.headers?.[keyBatchHeader] === undefined ? responder.transactionAdmission : keys(binding, message),
    scans: () => pageAdmission,
    counts: () => countAdmission,
    finds: (binding, message) =>
      peekFields(binding, message, isCountingFind) === true ? countAdmission : pageAdmission,
    watches: (binding, message) => watchAdmission.admissionFor(binding, message),
  };
}
