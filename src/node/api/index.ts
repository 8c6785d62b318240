export { type Ticket, usualLimits, waitingLimits } from './admission.js';
export { Responder } from './responder.js';
export { type Service, type ServiceOptions, startService } from './service.js';
export type { EndpointStatistics } from './statistics.js';
export { streamNamesSubject, warnOfStreams } from './streams.js';
export type { Span, Tracer } from './traces.js';
