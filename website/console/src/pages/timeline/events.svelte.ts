// Events as sentences, and as marks in charts.
import { url } from '../../api/client';
import type { Scope, Timeline, TimelineEvent } from '../../api/timeline';
import { instanceName, readable, sentence } from '../../lib/format';
import { links } from '../../lib/links';
import { query } from '../../lib/query.svelte';
import type { Past } from '../../ui/Chart.svelte';
import { period } from '../../ui/Period.svelte';

/** told numbers instances as the rest of the console does. */
export function told({ Subject, Text, AllocID }: TimelineEvent): string {
  const subject = AllocID ? Subject.replace(/\[(\d+)\]/, (_, index) => ` #${Number(index) + 1}`) : sentence(Subject);
  return readable(`${subject} ${Text}`).replace(/\S+\.\S+\[\d+\]/g, instanceName);
}

let format: Intl.DateTimeFormat | undefined;

/** stamp is a day and a time to the second. */
export function stamp(nanoseconds: number): string {
  format ??= new Intl.DateTimeFormat(undefined, {
    weekday: 'short',
    month: 'short',
    day: 'numeric',
    hour: '2-digit',
    minute: '2-digit',
    second: '2-digit',
    hourCycle: 'h23',
  });
  return format.format(nanoseconds / 1e6);
}

export function timelineURL(scope: Scope, params: Record<string, string | number>): string {
  return url('/v1/timeline', { ...scope, namespace: scope.namespace || (scope.app ? 'default' : '*'), ...params });
}

/** readPast reads what the charts of the chosen period mark. They do without it if it cannot be read. */
export function readPast(scope: () => Scope | false): Past {
  const timeline = query<Timeline>(
    () => {
      const now = scope();
      return now && timelineURL(now, { since: period().since, kind: 'release,change,alert,node' });
    },
    { minor: true },
  );
  const marks = $derived(
    (timeline.data?.Events ?? [])
      .filter((event) => event.Problem || event.Kind === 'change' || (event.Kind === 'release' && event.Author))
      .map((event) => ({ at: event.Time / 1e6, text: told(event), problem: event.Problem })),
  );
  return {
    get marks() {
      return marks;
    },
    href: (at, step) => links.moment(scope() || {}, at, step),
  };
}
