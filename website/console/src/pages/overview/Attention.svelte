<!-- @component What is wrong and why: apps and nodes with a problem, and the alerts that are about neither. -->
<script lang="ts">
  import { Bell } from 'lucide';
  import type { AppRow } from '../../api/apps';
  import type { Alert, NodeRow } from '../../api/cluster';
  import { readable, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import type { Query } from '../../lib/query.svelte';
  import { toneOf, type Tone } from '../../lib/tone';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Icon from '../../ui/Icon.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import { needsAttention } from '../apps/app';
  import { keyOf } from '../jobs/state';

  interface Item {
    /** about is the same for an app or node and its alerts. */
    about: string;
    name: string;
    namespace?: string;
    word: string;
    tone: Tone;
    detail: string;
    href: string;
    action: string;
    alert?: Alert;
  }

  let { apps, nodes, alerts }: { apps: AppRow[]; nodes: NodeRow[]; alerts: Query<Alert[]> } = $props();
  const mostShown = 6;
  const urgency: Tone[] = ['bad', 'warn', 'busy', 'neutral', 'good'];

  function ofApp({ Namespace, Name, Standing, Jobs }: AppRow): Item {
    const unplaced = Standing.Word === 'waiting' && Jobs?.length === 1 && Jobs[0];
    return {
      about: keyOf(Namespace, Name),
      name: Name,
      namespace: Namespace,
      word: Standing.Word,
      tone: toneOf(Standing.Word),
      detail: sentence(readable(Standing.Cause)),
      href: unplaced ? links.job(Namespace, unplaced, 'why') : links.app(Namespace, Name),
      action: unplaced ? 'Find out why' : 'Open',
    };
  }

  function ofNode({ ID, Name, Standing, Drain }: NodeRow): Item[] {
    const tone = toneOf(Standing.Word);
    const item = {
      about: ID,
      name: `Node ${Name}`,
      word: Standing.Word,
      tone,
      detail: sentence(Standing.Cause),
      href: links.node(ID),
      action: 'Open',
    };
    return tone === 'bad' || tone === 'warn' || Drain ? [item] : [];
  }

  const items = $derived.by(() => {
    const troubled = apps.filter(needsAttention);
    const owners = new Map(
      troubled.flatMap(({ Namespace, Name, Jobs }) =>
        [Name, ...(Jobs ?? [])].map((job) => [keyOf(Namespace, job), keyOf(Namespace, Name)]),
      ),
    );
    const all = new Map([...troubled.map(ofApp), ...nodes.flatMap(ofNode)].map((item) => [item.about, item]));
    for (const alert of (alerts.data ?? []).filter((alert) => !alert.SilencedUntil)) {
      const item = all.get((alert.JobID ? owners.get(keyOf(alert.Namespace ?? '', alert.JobID)) : alert.NodeID) ?? '');
      const tone = toneOf(alert.Severity);
      if (item && !item.alert) {
        item.alert = alert;
        item.tone = tone === 'bad' ? tone : item.tone;
      } else if (!item) {
        const { ID, Subject, Severity, Cause } = alert;
        all.set(ID, {
          about: ID,
          name: sentence(Subject),
          word: Severity,
          tone,
          detail: sentence(readable(Cause)),
          href: '/ui/alerts',
          action: 'Open',
          alert,
        });
      }
    }
    return [...all.values()].sort((a, b) => urgency.indexOf(a.tone) - urgency.indexOf(b.tone));
  });
</script>

{#if alerts.error}
  <Notice tone="warn" title="Could not load the alerts">{alerts.error.message}</Notice>
{/if}
{#if items.length > 0}
  <Card title="Needs attention" flush>
    <ul class="list">
      {#each items.slice(0, mostShown) as item (item.about)}
        <li class="row">
          <div class="text">
            <div class="row">
              <strong>{item.name}</strong>
              <InNamespace namespace={item.namespace} />
              <Status word={item.word} tone={item.tone} />
              {#if item.alert}
                <span class="small muted"><Icon icon={Bell} size={13} /> alert <Time at={item.alert.StartedAt} /></span>
              {/if}
            </div>
            <p class="muted detail" title={item.detail}>{item.detail}</p>
          </div>
          <Button label={item.action} small href={item.href} />
        </li>
      {/each}
      {#if items.length > mostShown}
        <li>
          <p class="muted">
            And {items.length - mostShown} more, among the <a href="/ui/apps?status=needs+attention">apps</a> and the
            <a href="/ui/alerts">alerts</a>.
          </p>
        </li>
      {/if}
    </ul>
  </Card>
{:else if apps.length > 0 && alerts.data && !alerts.stale}
  <Notice tone="good">Nothing needs your attention.</Notice>
{/if}

<style>
  .text {
    flex: 1 1 200px;
    min-width: 0;
  }

  .detail {
    display: -webkit-box;
    margin-top: 2px;
    overflow: hidden;
    -webkit-box-orient: vertical;
    -webkit-line-clamp: 2;
    line-clamp: 2;
  }
</style>
