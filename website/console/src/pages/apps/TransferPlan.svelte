<!-- @component What an upgrade or an import of a database would do. -->
<script lang="ts">
  import type { TransferPlan } from '../../api/apps';
  import { bytes, duration, sentence } from '../../lib/format';
  import type { Query } from '../../lib/query.svelte';
  import DryRun from '../../ui/DryRun.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Notice from '../../ui/Notice.svelte';

  let { plan }: { plan: Query<TransferPlan> } = $props();
</script>

<DryRun query={plan}>
  {#snippet children({ Name, FromVersion, Version, Bytes, Pause, Apps, Warnings })}
    <Facts
      facts={[
        ['Copies', `${bytes(Bytes)} from PostgreSQL ${FromVersion}`],
        ['Into', `${Name}, PostgreSQL ${Version}`],
        ['Apps', Apps?.join(', ')],
        ['No writes for', `about ${duration(Pause)}, guessed from the size`],
      ]}
    />
    {#each Warnings ?? [] as warning, i (i)}<Notice tone="warn">{sentence(warning)}</Notice>{/each}
  {/snippet}
</DryRun>
