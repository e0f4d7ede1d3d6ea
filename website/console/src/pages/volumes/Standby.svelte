<script lang="ts">
  import { put } from '../../api/client';
  import type { HostVolume } from '../../api/volumes';
  import { minute } from '../../lib/durations';
  import { duration, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { pause } from '../backups/state';
  import CopyAge from './CopyAge.svelte';
  import PromoteAction from './PromoteAction.svelte';
  import { hostRoute, isUnderWay, mayChangePolicy, nodePage } from './volume';

  let { host }: { host: HostVolume } = $props();
  const { Standby: standby, Policy: policy } = $derived(host);
  // While the node is away, the standby may be all that is left.
  const maySwitch = $derived(mayChangePolicy(host) && host.State === 'ready');

  async function keep(Standby: boolean): Promise<string> {
    await put(hostRoute(host, 'set'), { Standby });
    return Standby ? `${host.Name} gets a standby.` : `The standby of ${host.Name} is given up.`;
  }
</script>

{#snippet age()}<CopyAge at={standby?.At} problem={standby?.Problem} otherwise="The first copy is being made" />{/snippet}

<Card title="Standby">
  {#snippet actions()}
    {#if standby?.At && !isUnderWay(host.Move) && session.may(host.Namespace, 'host-volume-delete')}<PromoteAction {host} />{/if}
    {#if maySwitch && policy?.Standby}
      <Action label="Turn off" small title="Give up the standby of {host.Name}?" run={() => keep(false)}>
        <p>The copy is removed. If {host.NodeName} then fails, only a backup brings the volume back.</p>
      </Action>
    {:else if maySwitch && !standby}
      <Action label="Turn on" small title="Keep a standby of {host.Name}?" run={() => keep(true)}>
        <p>Steppe keeps a copy on another node, and renews it every minute. Other volumes of the same instances get one too.</p>
        {#if !host.SizeMB}<p class="muted">Each renewal pauses those instances for a moment.</p>{/if}
      </Action>
    {/if}
  {/snippet}
  {#if standby?.Problem}<Notice tone="warn">{sentence(standby.Problem)}</Notice>{/if}
  {#if standby || policy?.Standby}
    <Facts
      facts={[
        ['Last renewed', age],
        ['Pause', standby?.Paused !== undefined && pause(standby.Paused)],
        ['Node', standby?.NodeName, standby && nodePage(standby.NodeID)],
        [
          'Renewal',
          policy?.Standby ? `Every ${duration(policy.StandbyInterval ?? minute)}` : 'With another volume of its instances',
        ],
        ['Promotion', policy?.Standby && (policy.AutoPromote ? 'Automatic' : 'By hand')],
      ]}
    />
  {:else}
    <p class="muted">
      It has none. A <a href="{links.manual('moving-volumes')}#keep-a-standby">standby</a> is a recent copy on another node, for
      the day when
      {host.NodeName} fails.
    </p>
  {/if}
</Card>
