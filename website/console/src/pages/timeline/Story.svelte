<!-- @component The timeline of an app, a node or the cluster, the newest first. With the parameter at, it shows the time around that. -->
<script lang="ts">
  import { History } from 'lucide';
  import type { Gap, Scope, Timeline, TimelineEvent } from '../../api/timeline';
  import { matches, whole } from '../../lib/format';
  import { links, minuteSpan } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Period, { period } from '../../ui/Period.svelte';
  import SearchBox from '../../ui/SearchBox.svelte';
  import Switch from '../../ui/Switch.svelte';
  import { stamp, timelineURL, told } from './events.svelte';
  import MomentLogs from './MomentLogs.svelte';

  let { scope }: { scope: Scope } = $props();
  const at = $derived(Date.parse(router.param('at')));
  const span = $derived(60_000 * Math.min(Math.max(Number(router.param('minutes')) || minuteSpan, 1), 60 * 24 * 30));
  const iso = (milliseconds: number) => new Date(milliseconds).toISOString();
  const timeline = query<Timeline>(
    () => timelineURL(scope, at ? { since: iso(at - span), until: iso(at + span) } : { since: period('24h').since }),
    { topics: ['Job', 'Allocation', 'Deployment', 'Node'] },
  );

  function entriesOf({ Events, Gaps, Since }: Timeline): { time: number; event?: TimelineEvent; gap?: Gap }[] {
    const wanted = (event: TimelineEvent) =>
      (event.Problem || !router.param('problems')) && matches(router.param('q'), told(event), event.Author, event.Reason);
    return [
      ...Gaps.map((gap) => ({ time: Math.max(gap.From, Since), gap })),
      ...Events.filter(wanted).map((event) => ({ time: event.Time, event })),
    ]
      .sort((a, b) => a.time - b.time)
      .reverse();
  }

  function closer({ Namespace, App, Node, Time }: TimelineEvent): string {
    return links.moment(App ? { namespace: Namespace, app: App } : { ...scope, node: scope.app ? '' : Node }, Time / 1e6);
  }

  function repeats({ Count = 1, Instances = 1, Time, Until }: TimelineEvent): string {
    if (Until && Count > Instances) {
      return `${whole(Count)} times until ${stamp(Until)}`;
    }
    return Until && Until - Time >= 10e9 ? `until ${stamp(Until)}` : '';
  }
</script>

<div class="row">
  <SearchBox label="Search the events" />
  {#if at}
    <strong>Around {stamp(at * 1e6)}</strong>
    <Button label="Earlier" small href={links.moment(scope, at - 2 * span, span)} />
    <Button label="Later" small href={links.moment(scope, at + 2 * span, span)} />
    <Button label="Up to now" small href={links.timeline(scope)} />
  {:else}
    <Period usual="24h" />
  {/if}
  <Switch param="problems" label="Only problems" />
</div>

<Card flush>
  <Loaded query={timeline} what="the timeline">
    {#snippet children(data)}
      {const entries = $derived(entriesOf(data))}
      {#if entries.length > 0}
        <ol class="list" aria-label="Events">
          {#each entries as { time, event, gap }, i (i)}
            <li class={event?.Problem ? 'bad' : event?.Author ? 'busy' : 'neutral'}>
              {#if event}
                <a class="when small" href={closer(event)}>{stamp(time)}</a>
                <div class="stack tight what">
                  <p>
                    {told(event)}
                    {#if !scope.app}<InNamespace namespace={event.Namespace} />{/if}
                  </p>
                  {#if event.Author || event.Reason || repeats(event)}
                    <p class="muted small">
                      {[event.Author && `by ${event.Author}`, event.Reason && `“${event.Reason}”`, repeats(event)]
                        .filter(Boolean)
                        .join(' · ')}
                    </p>
                  {/if}
                  {#if event.Output}<pre>{event.Output}</pre>{/if}
                </div>
              {:else if gap}
                <span class="when small muted">{stamp(time)}</span>
                <p class="what muted">Nothing is known until {stamp(gap.To)}, because {gap.Reason}.</p>
              {/if}
            </li>
          {/each}
        </ol>
      {:else}
        <Empty icon={History} title={data.Events.length > 0 ? 'No event matches' : 'Nothing is recorded for this time'} />
      {/if}
    {/snippet}
  </Loaded>
</Card>

{#if timeline.data?.CutAt}
  {const cut = $derived(timeline.data.CutAt)}
  <Notice title="There is more">
    Some events up to {stamp(cut)} are left out.
    {#snippet actions()}<Button label="Show that time" small href={links.moment(scope, cut / 1e6, span)} />{/snippet}
  </Notice>
{/if}

{#if at && scope.app && session.may(scope.namespace || 'default', 'read-logs', 'read-fs')}
  <MomentLogs namespace={scope.namespace} name={scope.app} {at} {span} />
{/if}

<style>
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
    gap: 0 var(--s3);
  }

  li::before {
    content: '';
    width: 8px;
    height: 8px;
    border-radius: 50%;
    background: var(--tone);
  }

  .neutral::before {
    background: var(--line-strong);
  }

  .when {
    min-width: 11.5em;
    font-variant-numeric: tabular-nums;
  }

  .what {
    flex: 1 1 280px;
    gap: var(--s1);
  }

  pre {
    padding: var(--s2) var(--s3);
    border-radius: var(--radius-small);
    background: var(--sunken);
    white-space: pre-wrap;
  }
</style>
