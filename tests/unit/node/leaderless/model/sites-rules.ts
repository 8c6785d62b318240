/** The rules between sites as they are, and mistakes that the model has to find. */

import type { CrdtObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { noContext } from '../../../../../src/node/leaderless/crdt/version-vector.js';
import type { ObjectKey } from '../../../../../src/node/leaderless/replicas/object-key.js';
import { ReplicaState, type Written } from '../../../../../src/node/leaderless/replicas/replica-state.js';
import { type Rules, rulesAsTheyAre } from './rules.js';
import type { SiteHappening } from './sites-run.js';

export type SiteRules = Rules & {
  /** The other site is told what was deleted. */
  readonly tellsDeletions: boolean;
  /** How far a site is, is noted before it has that. */
  readonly noPlaceAfterData: boolean;
  /** What is said of deletions is forgotten though some node of the site, or the other site, has not heard of them. */
  readonly waitsForNoNode: boolean;
  readonly waitsForNoSite: boolean;
  readonly forgetsWhatChanged: boolean;
  readonly takesOldPages: boolean;
  /** How often something happens, against the usual. */
  readonly focus: Readonly<Partial<Record<SiteHappening, number>>>;
  readonly steps: number;
};

const asTheyAre: SiteRules = {
  ...rulesAsTheyAre,
  tellsDeletions: true,
  ...{ noPlaceAfterData: false, takesOldPages: false },
  ...{ waitsForNoNode: false, waitsForNoSite: false, forgetsWhatChanged: false },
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

/** As in buckets of one site: what its clock says as well is left out. */
class ContextsLeftToClocks extends ReplicaState {
  protected override keep(key: ObjectKey, { entries, context }: CrdtObject): CrdtObject {
    return super.keep(key, { entries, context: this.stripped(context) });
  }
}

class NothingToldInTheSite extends ReplicaState {
  override takeOver(key: ObjectKey, sent: CrdtObject): Written {
    const object = this.merged(this.objects.find(key), this.seenNow(key), sent, noContext);
    return { object: this.keep(key, object), wasThere: true, total: 0, events: [] };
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
