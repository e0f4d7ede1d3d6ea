// Command controller keeps a Deployment for each Website, and reports in the Website's status how it is doing.
//
// It is an ordinary controller on client-go, and knows nothing of Steppe.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"reflect"
	"syscall"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/util/workqueue"
)

const (
	manager = "website-controller"
	// ownerLabel marks the Deployments and pods of a Website.
	ownerLabel = "example.com/website"
)

type controller struct {
	websites, deployments dynamic.ResourceInterface
	// known has the Websites as the informer last saw them.
	known cache.Store
	// queue has the Websites to look at. A Website and its Deployment have the same name.
	queue workqueue.TypedRateLimitingInterface[string]
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	// This reads the user's kubeconfig. If there is none, it takes the service account's files, as rest.InClusterConfig does.
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(clientcmd.NewDefaultClientConfigLoadingRules(), &clientcmd.ConfigOverrides{})
	config, err := loader.ClientConfig()
	if err != nil {
		return err
	}
	namespace, _, err := loader.Namespace()
	if err != nil {
		return err
	}
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return err
	}
	c := &controller{
		websites:    client.Resource(schema.GroupVersionResource{Group: "example.com", Version: "v1", Resource: "websites"}).Namespace(namespace),
		deployments: client.Resource(schema.GroupVersionResource{Group: "apps", Version: "v1", Resource: "deployments"}).Namespace(namespace),
		queue:       workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[string]()),
	}
	defer context.AfterFunc(ctx, c.queue.ShutDown)()
	var websitesSynced, deploymentsSynced cache.InformerSynced
	c.known, websitesSynced = c.inform(ctx, c.websites, "")
	_, deploymentsSynced = c.inform(ctx, c.deployments, ownerLabel)
	if cache.WaitForCacheSync(ctx.Done(), websitesSynced, deploymentsSynced) {
		log.Printf("watching the websites of namespace %s", namespace)
		c.work(ctx)
	}
	return nil
}

// inform queues the name of every selected object that changes, until ctx ends.
func (c *controller) inform(ctx context.Context, objects dynamic.ResourceInterface, selector string) (cache.Store, cache.InformerSynced) {
	enqueue := func(object any) {
		if key, err := cache.DeletionHandlingMetaNamespaceKeyFunc(object); err == nil {
			c.queue.Add(key)
		}
	}
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ObjectType: &unstructured.Unstructured{},
		ListerWatcher: &cache.ListWatch{
			ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
				o.LabelSelector = selector
				return objects.List(ctx, o)
			},
			WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
				o.LabelSelector = selector
				return objects.Watch(ctx, o)
			},
		},
		Handler: cache.ResourceEventHandlerFuncs{AddFunc: enqueue, UpdateFunc: func(_, next any) { enqueue(next) }, DeleteFunc: enqueue},
	})
	go informer.RunWithContext(ctx)
	return store, informer.HasSynced
}

// work processes the queue until it is shut down. Failed items are retried with backoff.
func (c *controller) work(ctx context.Context) {
	for {
		key, over := c.queue.Get()
		if over {
			return
		}
		if err := c.reconcile(ctx, key); err != nil {
			log.Printf("website %s: %v", key, err)
			c.queue.AddRateLimited(key)
		} else {
			c.queue.Forget(key)
		}
		c.queue.Done(key)
	}
}

// reconcile makes a Website's Deployment match its spec, and its status match the Deployment.
func (c *controller) reconcile(ctx context.Context, key string) error {
	object, exists, err := c.known.GetByKey(key)
	if err != nil || !exists {
		return err // the Deployment is deleted with its owner
	}
	site := object.(*unstructured.Unstructured).DeepCopy()
	if site.GetDeletionTimestamp() != nil {
		return nil
	}
	deployment, err := c.deployments.Apply(ctx, site.GetName(), deploymentOf(site), metav1.ApplyOptions{FieldManager: manager, Force: true})
	if err != nil {
		return fmt.Errorf("applying its deployment: %w", err)
	}
	ready, _, _ := unstructured.NestedInt64(deployment.Object, "status", "readyReplicas")
	status := map[string]any{"readyReplicas": ready, "observedGeneration": site.GetGeneration()}
	if reflect.DeepEqual(site.Object["status"], status) {
		return nil
	}
	site.Object["status"] = status
	_, err = c.websites.UpdateStatus(ctx, site, metav1.UpdateOptions{FieldManager: manager})
	if apierrors.IsConflict(err) {
		return nil // the informer is about to deliver the newer Website
	}
	if err != nil {
		return fmt.Errorf("writing its status: %w", err)
	}
	log.Printf("website %s: %d ready", key, ready)
	return nil
}

// deploymentOf returns the desired Deployment for a Website. The spec has already been validated and defaulted by the CRD's schema.
func deploymentOf(site *unstructured.Unstructured) *unstructured.Unstructured {
	spec, _, _ := unstructured.NestedMap(site.Object, "spec")
	labels := map[string]any{ownerLabel: site.GetName()}
	d := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "apps/v1",
		"kind":       "Deployment",
		"metadata":   map[string]any{"name": site.GetName(), "labels": labels},
		"spec": map[string]any{
			"replicas": spec["replicas"],
			"selector": map[string]any{"matchLabels": labels},
			"template": map[string]any{
				"metadata": map[string]any{"labels": labels},
				"spec":     map[string]any{"containers": []any{map[string]any{"name": "web", "image": spec["image"]}}},
			},
		},
	}}
	d.SetOwnerReferences([]metav1.OwnerReference{*metav1.NewControllerRef(site, site.GroupVersionKind())})
	return d
}
