<!-- @component The age of a backup or a standby, marked if the attempts to renew it fail. -->
<script lang="ts">
  import { TriangleAlert } from 'lucide';
  import { sentence } from '../../lib/format';
  import Icon from '../../ui/Icon.svelte';
  import Time from '../../ui/Time.svelte';

  let { at, problem, otherwise }: { at?: number; problem?: string; otherwise: string } = $props();
</script>

{#if problem}
  <span class="warn toned" title={sentence(problem)}>
    <Icon icon={TriangleAlert} size={13} />
    {#if at}<Time {at} /><span class="unseen">, failing</span>{:else}failing{/if}
  </span>
{:else if at}
  <Time {at} />
{:else}
  <span class="muted">{otherwise}</span>
{/if}
