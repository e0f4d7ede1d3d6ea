<script lang="ts">
  import { url } from '../../api/client';
  import type { RebootWindow } from '../../api/cluster';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';

  const days = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday'];
  const clock = (minutes: number) => new Date(minutes * 60_000).toISOString().slice(11, 16);
  const weekly = query<RebootWindow | null>(() => session.mayOn('Operator', 'read') && url('/v1/operator/reboot-window'), {
    minor: true,
  });
</script>

{#if weekly.data}
  <Card title="Window for reboots">
    <p>Every {days[weekly.data.Day]} from {clock(weekly.data.From)} to {clock(weekly.data.Until)}, {weekly.data.Zone}.</p>
    {#each weekly.data.Due ?? [] as machine (machine.ID)}
      <p>{machine.Name} needs a reboot. <span class="muted">{machine.Obstacle}</span></p>
    {:else}
      <p class="muted">No machine needs a reboot.</p>
    {/each}
  </Card>
{/if}
