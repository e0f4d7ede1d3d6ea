<!-- @component How a move goes, or how it has ended. -->
<script lang="ts">
  import type { Move } from '../../api/volumes';
  import { bytes } from '../../lib/format';
  import Progress from '../../ui/Progress.svelte';
  import Time from '../../ui/Time.svelte';

  let { name, move }: { name: string; move: Move } = $props();
  const { Phase, NodeName, FromNodeName, Problem, Copied = 0, Size = 0 } = $derived(move);
</script>

{#if Phase === 'done'}
  <p class="muted">Moved from {FromNodeName} to {NodeName} <Time at={move.EndedAt} />.</p>
{:else if Phase === 'failed'}
  <p class="warn toned">Did not leave {FromNodeName}{NodeName ? ` for ${NodeName}` : ''}: {Problem}</p>
{:else}
  <div class="stack tight">
    <Progress label="Move of {name}" done={Phase === 'stopping' ? 1 : Copied} total={Phase === 'stopping' ? 1 : Size} />
    <p class="muted">
      {#if move.AsOf}
        Stopping its instances, to go on from the standby on {NodeName}.
      {:else if Phase === 'stopping'}
        Stopping its instances, and copying the last changes to {NodeName}.
      {:else}
        Copying to {NodeName}{Size > 0 ? `: ${bytes(Copied)} of ${bytes(Size)}` : ''}.
      {/if}
    </p>
    {#if Problem}<p class="warn toned">{move.Attempts ? `Attempt ${move.Attempts} failed` : 'It waits'}: {Problem}</p>{/if}
  </div>
{/if}
