<script lang="ts">
  import { ArrowRightLeft } from 'lucide';
  import { put } from '../../api/client';
  import type { HostVolume } from '../../api/volumes';
  import Action from '../../ui/Action.svelte';
  import NodeChoice from './NodeChoice.svelte';
  import { hostRoute } from './volume';

  let { host }: { host: HostVolume } = $props();
  let node = $state('');

  async function move(): Promise<string> {
    const { Volumes } = await put<{ Volumes: HostVolume[] }>(hostRoute(host, 'move'), { NodeID: node });
    return `The move of ${Volumes.map((volume) => volume.Name).join(', ')} has begun.`;
  }
</script>

<Action label="Move" icon={ArrowRightLeft} title="Move {host.Name} off {host.NodeName}?" onopen={() => (node = '')} run={move}>
  <p>
    Steppe copies the volume while its apps run. They then stop for the last changes, and start on the new node. Other volumes
    that they use move too.
  </p>
  <p class="muted">If anything fails before the switch, they run on where they are.</p>
  <NodeChoice bind:value={node} except={host.NodeID} unchosen="The one that suits best" />
</Action>
