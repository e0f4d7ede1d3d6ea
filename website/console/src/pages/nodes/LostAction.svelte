<!-- @component Removes a machine that is gone for good, and brings its data back on others. -->
<script lang="ts">
  import { LifeBuoy } from 'lucide';
  import { path, put } from '../../api/client';
  import type { LossPlan, NodeRow } from '../../api/cluster';
  import { dryRun } from '../../lib/dryrun';
  import { router } from '../../lib/router.svelte';
  import Action from '../../ui/Action.svelte';
  import DryRun from '../../ui/DryRun.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';

  let { row }: { row: NodeRow } = $props();
  let asking = $state(false);
  let empty = $state(false);
  const address = $derived(path`/v1/node/${row.ID}/lost`);
  const answer = dryRun<LossPlan>(() => asking && [address, { Empty: empty }]);
  const plan = $derived(answer.stale ? undefined : answer.data);

  async function declare(): Promise<string> {
    const { NodeName } = await put<LossPlan>(address, { Empty: empty, Expect: plan?.Expect });
    router.go('/ui/clients');
    return `${NodeName} is being removed. Its data comes back without this page.`;
  }

  function close(): void {
    asking = false;
    empty = false;
  }
</script>

<Action
  label="Declare lost"
  icon={LifeBuoy}
  kind="danger"
  title="Is {row.Name} gone for good?"
  confirm="Remove it, and bring the data back"
  ready={plan !== undefined}
  onopen={() => (asking = true)}
  onclose={close}
  run={declare}
>
  <p>Make sure that the machine is off. If it is only cut off, its tasks go on writing.</p>
  <DryRun query={answer}>
    {#snippet children({ Notes, Warnings })}
      {#each Notes as note, i (i)}<p>{note}</p>{/each}
      {#each Warnings ?? [] as warning, i (i)}<Notice tone="warn">{warning}</Notice>{/each}
    {/snippet}
  </DryRun>
  <Field label="Give up the volumes that have no copy" inline><input type="checkbox" bind:checked={empty} /></Field>
</Action>
