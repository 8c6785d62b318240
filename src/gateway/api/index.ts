/** The NATS API: admits and parses the requests of applications, and responds to them. */
export {
  type AdmissionTicket,
  type AdmittedRequestHandler,
  defaultLimits,
  defaultMaxQueuedBytes,
  longPollLimits,
} from './admission/admission.js';
export { forbiddenReplyReason } from './lost-writes.js';
export { Responder } from './responder.js';
export { type Service, type ServiceOptions, startService } from './service.js';
export { streamNamesSubject, warnIfStreamsOverlap } from './stream-overlap.js';
export type { Span, Tracer } from './traces.js';
