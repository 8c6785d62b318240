/** Follows buckets of other clusters, as their client, and writes their changes into this cluster's mirrors. */
export { MirrorSupervisor, type MirrorSupervisorDeps } from './mirror-supervisor.js';
