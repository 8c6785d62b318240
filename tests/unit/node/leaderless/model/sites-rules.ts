/** The real rules between sites, and the mistakes that the model must detect. */

import type { CrdtObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { emptyVector } from '../../../../../src/node/leaderless/crdt/version-vector.js';
import type { ObjectKey } from '../../../../../src/node/leaderless/replicas/object-key.js';
import { type LocalWriteResult, ReplicaState } from '../../../../../src/node/leaderless/replicas/replica-state.js';
import { type Rules, rulesAsTheyAre } from './rules.js';
import type { SiteHappening } from './sites-run.js';

export type SiteRules = Rules & {
  /** Deletions are sent to the other site. */
  readonly tellsDeletions: boolean;
  /** A mistake: a site records its progress before it has the data. */
  readonly noPlaceAfterData: boolean;
  /** Mistakes: tombstones are purged although a node of this site, or the other site, has not seen them. */
  readonly waitsForNoNode: boolean;
  readonly waitsForNoSite: boolean;
  readonly forgetsWhatChanged: boolean;
  readonly takesOldPages: boolean;
  /** Multipliers for the usual frequencies of events. */
  readonly focus: Readonly<Partial<Record<SiteHappening, number>>>;
  readonly steps: number;
};

const asTheyAre: SiteRules = {
  ...rulesAsTheyAre,
  tellsDeletions: true,
  noPlaceAfterData: false,
  takesOldPages: false,
  waitsForNoNode: false,
  waitsForNoSite: false,
  forgetsWhatChanged: false,
  focus: {},
  steps: 80,
};

const forgetting = {
  settle: 4,
  forget: 4,
  letGo: 4,
  repair: 4,
  follow: 2,
  cut: 0,
  crash: 0,
  fill: 0,
  tidy: 0,
  write: 0.3,
};

/** Omits the part of a context that the node clock covers, as in single-site buckets. */
class ContextsLeftToClocks extends ReplicaState {
  protected override put(key: ObjectKey, { entries, context }: CrdtObject): CrdtObject {
    return super.put(key, { entries, context: this.stripContext(context) });
  }
}

class NothingToldInTheSite extends ReplicaState {
  override mergeRemote(key: ObjectKey, sent: CrdtObject): LocalWriteResult {
    const object = this.mergeObject(this.objects.find(key), this.liveSeenDotsOf(key), sent, emptyVector);
    return { object: this.put(key, object), existed: true, total: 0, dots: [] };
  }
}

export const siteMistakes = {
  none: {},
  'contexts-left-to-clocks': { ReplicaState: ContextsLeftToClocks },
  'nothing-told-in-the-site': { ReplicaState: NothingToldInTheSite },
  'deletions-not-told': { tellsDeletions: false },
  'place-before-data': { noPlaceAfterData: true },
  'forgotten-without-a-node': { waitsForNoNode: true, steps: 250, focus: { ...forgetting, repair: 0.5, late: 1 } },
  'forgotten-without-the-other-site': { waitsForNoSite: true, focus: { ...forgetting, link: 4 } },
  'forgotten-what-changed': { forgetsWhatChanged: true, focus: forgetting },
  'old-pages-taken-over': {
    takesOldPages: true,
    steps: 250,
    focus: { ...forgetting, again: 4, link: 0, late: 0.2, read: 0, write: 0.4 },
  },
} satisfies Readonly<Record<string, Partial<SiteRules>>>;
export type SiteMistake = keyof typeof siteMistakes;

export const rulesWith = (mistake: SiteMistake): SiteRules => ({ ...asTheyAre, ...siteMistakes[mistake] });
