<!-- @component The cluster's timeline. Parameters narrow it to an app or a node, also one that is gone. -->
<script lang="ts">
  import { router } from '../../lib/router.svelte';
  import Page from '../../ui/Page.svelte';
  import Story from './Story.svelte';

  const scope = $derived({ namespace: router.param('namespace'), app: router.param('app'), node: router.param('node') });
  const of = $derived(scope.app || scope.node);
</script>

<Page
  title={of ? `Timeline of ${of}` : 'Timeline'}
  lead="Who has changed what, and what the cluster did about it."
  trail={of ? [{ label: 'Timeline', href: '/ui/timeline' }] : []}
>
  <Story {scope} />
</Page>
