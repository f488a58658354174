package kafka

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kadm"
)

// CreateTopic creates a topic with three replicas, waits for its leaders, and returns its name.
// If synced is set, the topic has flush.messages=1.
func (c *Cluster) CreateTopic(ctx context.Context, partitions int, synced bool) (string, error) {
	c.topics++
	topic := fmt.Sprint("topic", c.topics)
	configs := make(map[string]*string)
	if synced {
		configs["flush.messages"] = new("1")
	}
	if _, err := c.admin.CreateTopic(ctx, int32(partitions), brokers, configs, topic); err != nil {
		return "", fmt.Errorf("creating a topic: %w", err)
	}
	return topic, c.await(ctx, func(ctx context.Context) error {
		if replicas := len(c.directories(topic)); replicas < partitions*brokers {
			return fmt.Errorf("the topic has %d of %d replicas", replicas, partitions*brokers)
		}
		_, err := c.Records(ctx, topic)
		return err
	})
}

// EndOffsets returns the high watermark of each partition of a topic.
func (c *Cluster) EndOffsets(ctx context.Context, topic string) (kadm.ListedOffsets, error) {
	ends, err := c.admin.ListEndOffsets(ctx, topic)
	if err != nil {
		return nil, err
	}
	return ends, ends.Error()
}

// Records returns the number of committed records in a topic.
func (c *Cluster) Records(ctx context.Context, topic string) (sum int64, err error) {
	ends, err := c.EndOffsets(ctx, topic)
	if err != nil {
		return 0, err
	}
	for _, end := range ends[topic] {
		sum += end.Offset
	}
	return sum, nil
}

// DeleteTopic deletes a topic, and waits until its files are gone.
func (c *Cluster) DeleteTopic(ctx context.Context, topic string) error {
	if _, err := c.admin.DeleteTopic(ctx, topic); err != nil {
		return fmt.Errorf("deleting a topic: %w", err)
	}
	return c.await(ctx, func(context.Context) error {
		if left := c.directories(topic); len(left) > 0 {
			return fmt.Errorf("%s is not deleted", left[0])
		}
		return nil
	})
}

// directories returns the directory of each replica of a topic's partitions.
func (c *Cluster) directories(topic string) []string {
	found, _ := filepath.Glob(filepath.Join(c.Dir, "node-*", topic+"-*")) // the pattern is valid
	return found
}
