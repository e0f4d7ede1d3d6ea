<!-- @component Leads from an earlier address to the present one, with its parameters. -->
<script lang="ts">
  import { onMount } from 'svelte';
  import { router } from '../lib/router.svelte';

  let { to }: { to: string } = $props();

  onMount(() => router.replace(to + location.search));
</script>
