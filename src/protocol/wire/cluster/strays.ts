/**
 * Other clusters on the same subjects: strays, which have the same name (docs/internals/recovery.md, "Strays"), and
 * clusters of another name.
 */
import type { NodeId } from '../../../base/index.js';

/** Stands for the id of a cluster whose map has none, which is format 14 and lower. */
export const noClusterId = 'none';

export type StrayNode = {
  readonly node: NodeId;
  /** `none` if its cluster has no id. */
  readonly clusterId: string;
  readonly host?: string;
  /** `withdrawn`: it answers no client. */
  readonly state: 'serving' | 'withdrawn';
  /** Whether its cluster has a majority. */
  readonly hasMajority: boolean;
};

/** A cluster of another name that is configured for the same public subjects. */
export type SubjectConflict = {
  readonly cluster: string;
  /** `<subjectPrefix>.>`, `$JS.<jetstreamDomain>.API.>` or `defaultJetStreamSubjects`. */
  readonly subjects: string;
  /** `shared`: both clusters serve them. `withheld`: only the other one does. `otherWaits`: only this one does. */
  readonly state: 'shared' | 'withheld' | 'otherWaits';
};

export const defaultJetStreamSubjects = '$JS.API.>';

export function subjectConflictText({ cluster, subjects, state }: SubjectConflict): string {
  if (subjects === defaultJetStreamSubjects)
    return `this cluster has left ${subjects} to cluster ${cluster}, so JetStream clients without a domain do not reach it. Remove jetstreamDefault from one of the two, and restart the nodes of both`;
  const setting = subjects.startsWith('$JS.') ? 'jetstreamDomain' : 'subjectPrefix';
  const remedy = `another ${setting} or NATS account. If NATS keeps their subjects apart, set detectSubjectConflicts to false`;
  switch (state) {
    case 'shared':
      return `cluster ${cluster} also serves ${subjects}, so requests reach either cluster at random. Stop one of them, or give it ${remedy}`;
    case 'withheld':
      return `this cluster does not serve ${subjects}, because cluster ${cluster} does. Direct clients work. Stop that cluster, or give this one ${remedy}`;
    case 'otherWaits':
      return `cluster ${cluster} waits for ${subjects}, and takes its requests if this cluster stops. Stop that cluster, or give it ${remedy}`;
  }
}
