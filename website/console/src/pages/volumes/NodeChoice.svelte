<!-- @component Chooses a node that takes work, other than the one that has a volume. -->
<script lang="ts">
  import { compareNames } from '../../lib/format';
  import { nodeRows } from '../../lib/lists';
  import Field from '../../ui/Field.svelte';

  interface Props {
    value: string;
    except: string;
    /** unchosen is the text for no node. */
    unchosen: string;
  }

  let { value = $bindable(), except, unchosen }: Props = $props();
  const nodes = nodeRows();
  const others = $derived(
    (nodes.data ?? [])
      .filter((node) => node.ID !== except && node.Status === 'ready' && node.SchedulingEligibility === 'eligible')
      .sort((a, b) => compareNames(a.Name, b.Name)),
  );
</script>

<Field label="To node" hint={nodes.error && `Could not load the nodes: ${nodes.error.message}`}>
  <select bind:value>
    <option value="">{unchosen}</option>
    {#each others as node (node.ID)}<option value={node.ID}>{node.Name}</option>{/each}
  </select>
</Field>
