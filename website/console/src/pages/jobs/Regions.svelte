<!-- @component The regions of a job side by side. Each is asked by itself, so that one that is cut off delays no other. -->
<script lang="ts">
  import type { Job } from '../../api/jobs';
  import Card from '../../ui/Card.svelte';
  import RegionCopy from './RegionCopy.svelte';

  let { job, names }: { job: Job; names: string[] } = $props();
</script>

<Card title="Regions">
  <div class="copies">
    {#each names as name (name)}<RegionCopy {job} {name} />{/each}
  </div>
  <p class="small muted">The buttons of this page act in one region. The command line covers all of them.</p>
</Card>

<style>
  .copies {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(180px, 1fr));
    gap: var(--s4);
    margin-bottom: var(--s3);
  }
</style>
