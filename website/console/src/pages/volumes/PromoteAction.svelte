<script lang="ts">
  import { put } from '../../api/client';
  import type { HostVolume, Promotion } from '../../api/volumes';
  import { dryRun } from '../../lib/dryrun';
  import { hour, minute } from '../../lib/durations';
  import { sentence, whole } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import DryRun from '../../ui/DryRun.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { stamp } from '../backups/state';
  import { hostRoute } from './volume';

  type Answer = { Promotion: Promotion };

  let { host }: { host: HostVolume } = $props();
  let asking = $state(false);
  const answer = dryRun<Answer>(
    () => asking && [hostRoute(host, 'promote'), {}],
    ({ Promotion }) => Boolean(Promotion.Wait),
  );
  const plan = $derived(answer.stale ? undefined : answer.data?.Promotion);
  // The servers refuse a loss that the dialog has not shown.
  const loses = $derived(plan?.Lossless === false);

  /** atMost rounds up, so that the loss is never understated. */
  function atMost(lost: number): string {
    if (lost > 2 * hour) {
      return `${whole(Math.ceil(lost / hour))} h`;
    }
    return lost > 2 * minute ? `${Math.ceil(lost / minute)} min` : `${Math.max(1, Math.ceil(lost / 1e9))} s`;
  }

  async function promote(): Promise<string> {
    const { Promotion: done } = await put<Answer>(hostRoute(host, 'promote'), { AcceptLoss: loses });
    return `${done.Volumes.join(', ')} ${done.Lossless ? 'moves to' : 'is now on'} ${done.NodeName}.`;
  }
</script>

<Action
  label="Promote"
  small
  kind={host.State === 'ready' ? 'plain' : 'danger'}
  title="Promote the standby of {host.Name}?"
  confirm={loses ? 'Promote, and lose these writes' : 'Promote'}
  ready={plan !== undefined && !plan.Wait}
  onopen={() => (asking = true)}
  onclose={() => (asking = false)}
  run={promote}
>
  <DryRun query={answer}>
    {#snippet children({ Promotion: { Volumes, Jobs, FromNodeName, NodeName, Lossless, At, Until, Fenced, Wait, Warning } })}
      {#if Lossless}
        <Notice tone="good" title="Nothing is lost">{FromNodeName} still answers, so this is an ordinary move.</Notice>
      {:else}
        <Notice tone="bad" title="Up to {atMost(Until - At)} of writes are lost">
          The standby is of {stamp(At)}. If {FromNodeName} returns, its data is set aside, and never merged.
        </Notice>
        {#if !Fenced}
          <p>
            Make sure that {FromNodeName} is off. If it is only cut off, its instances still run, and what they write is lost too.
          </p>
        {/if}
      {/if}
      <p>
        {NodeName} gets {Volumes.join(', ')}{Jobs?.length ? `, and starts ${Jobs.join(', ')}` : ''}.
      </p>
      {#if Warning}<Notice tone="warn" title="{NodeName} does not suit it now">{sentence(Warning)}</Notice>{/if}
      {#if Wait}<Notice tone="busy" title="Not possible yet">{sentence(Wait)}</Notice>{/if}
    {/snippet}
  </DryRun>
</Action>
