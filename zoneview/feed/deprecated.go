package feed

// Follower is another name for Subscriber.
//
// Deprecated: use Subscriber.
type Follower = Subscriber
