<!-- @component The volumes that a drain moves. -->
<script lang="ts">
  import type { NodeRow } from '../../api/cluster';
  import type { Drain } from '../../api/nodes';
  import type { HostVolume, Move } from '../../api/volumes';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import MoveProgress from '../volumes/MoveProgress.svelte';
  import { hostVolumes, isManaged, isUnderWay } from '../volumes/volume';
  import VolumeLink from '../volumes/VolumeLink.svelte';

  let { row, drain }: { row: NodeRow; drain: Drain } = $props();
  const volumes = hostVolumes(() => true);

  /** moveOf leaves out a move that had ended before this drain. */
  function moveOf({ Move: move }: HostVolume): Move | undefined {
    const isRecent = isUnderWay(move) || (move?.EndedAt ?? 0) >= Date.parse(drain.StartedAt) * 1e6;
    return isRecent && move?.FromNodeName === row.Name ? move : undefined;
  }
</script>

<Card title="Volumes to move" flush>
  <Loaded query={volumes} what="the volumes">
    {#snippet children(all)}
      <ul class="list">
        {#each all.filter((volume) => moveOf(volume) || (volume.NodeID === row.ID && isManaged(volume))) as volume (volume.ID)}
          {const move = $derived(moveOf(volume))}
          <li class="stack tight">
            <div><VolumeLink {volume} /></div>
            {#if move}<MoveProgress name={volume.Name} {move} />{:else}<p class="muted">Waits for its turn.</p>{/if}
          </li>
        {:else}
          <li class="muted">None that your token may see.</li>
        {/each}
      </ul>
    {/snippet}
  </Loaded>
</Card>
