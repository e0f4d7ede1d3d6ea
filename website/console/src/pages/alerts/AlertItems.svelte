<script lang="ts">
  import { Bell, BellOff, History } from 'lucide';
  import type { Silence } from '../../api/alerts';
  import { put, url } from '../../api/client';
  import type { Alert } from '../../api/cluster';
  import { duration, readable, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Button from '../../ui/Button.svelte';
  import Field from '../../ui/Field.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import { isFor, kindOf, maySilence, unsilence } from './silence';

  let { alerts, silences }: { alerts: Alert[]; silences: Silence[] } = $props();
  const page = 30;
  const lengths = { '1h': '1 hour', '4h': '4 hours', '24h': '1 day', '168h': '1 week' };
  let shown = $state(page);
  let length = $state('4h');
  let comment = $state('');

  function hrefOf({ Namespace, JobID, NodeID, Kind }: Alert): string {
    if (Kind.startsWith('certificate_')) {
      return '/ui/routes';
    }
    if (Kind.startsWith('backup_')) {
      return session.mayOn('Operator', 'read') ? '/ui/backups' : links.volumes();
    }
    if (JobID) {
      return links.job(Namespace ?? 'default', JobID);
    }
    return NodeID && session.mayOn('Node', 'read') ? links.node(NodeID) : '/ui/servers';
  }

  function momentOf({ Namespace, JobID, StartedAt }: Alert): string {
    return links.moment(JobID ? { namespace: Namespace, app: JobID } : {}, StartedAt / 1e6);
  }

  async function silence(alert: Alert): Promise<string> {
    await put(url('/v1/alerts/silences', { namespace: alert.Namespace || '*' }), {
      Kind: alert.Kind,
      JobID: alert.JobID,
      NodeID: alert.JobID ? undefined : alert.NodeID,
      For: length,
      Comment: comment,
    });
    return 'The alert is silenced.';
  }
</script>

<ul class="list">
  {#each alerts.slice(0, shown) as alert (alert.ID)}
    {const own = $derived(silences.filter((each) => isFor(each, alert)))}
    <li class="row">
      <div class="stack tight text">
        <div class="row">
          <Status word={alert.EndedAt ? 'ended' : alert.Severity} />
          <a href={hrefOf(alert)}><strong>{sentence(alert.Subject)}</strong></a>
          <InNamespace namespace={alert.Namespace} />
          <span class="muted small">
            {kindOf(alert)} ·
            {#if alert.EndedAt}
              lasted {duration(alert.EndedAt - alert.StartedAt)}, ended <Time at={alert.EndedAt} />{alert.EndReason
                ? `: ${alert.EndReason}`
                : ''}
            {:else}
              began <Time at={alert.StartedAt} />
              {#if alert.SilencedUntil}· silenced, ends <Time at={alert.SilencedUntil} />{/if}
            {/if}
          </span>
        </div>
        <p class={{ muted: alert.EndedAt }}>{sentence(readable(alert.Cause))}</p>
      </div>
      <Button label="What happened" icon={History} small href={momentOf(alert)} />
      {#if !alert.EndedAt && maySilence(alert)}
        {#if own.length > 0}
          <Action label="Unsilence" icon={Bell} small run={() => unsilence(own)} />
        {:else if !alert.SilencedUntil}
          <Action
            label="Silence"
            icon={BellOff}
            small
            title="Silence the alert of {alert.Subject}"
            onopen={() => ([comment, length] = ['', '4h'])}
            run={() => silence(alert)}
          >
            <p>
              This covers {alert.JobID || alert.NodeID ? 'its' : 'all'}
              {kindOf(alert)} alerts, also those that return. They stay on this page. Receivers only learn the end of one that they
              know.
            </p>
            <Field label="For">
              <select bind:value={length}>
                {#each Object.entries(lengths) as [value, label] (value)}<option {value}>{label}</option>{/each}
              </select>
            </Field>
            <Field label="Comment"><input bind:value={comment} /></Field>
          </Action>
        {/if}
      {/if}
    </li>
  {/each}
  {#if alerts.length > shown}
    <li><Button label="Show more of the {alerts.length}" small onclick={() => (shown += page)} /></li>
  {/if}
</ul>

<style>
  .text {
    flex: 1 1 320px;
  }
</style>
