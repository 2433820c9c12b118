//! Reads cluster links and their topics from the image.

use std::ops::Range;
use std::sync::Arc;

use chronik_base::{TopicId, Uuid};

use crate::image::{Image, Topic};
use crate::links::{Link, LinkProperties};
use crate::links_topic::LinkedTopic;

impl Image {
    /// Returns all links, ordered by name.
    pub fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.links.by_name.iter().map(|(_, link)| link)
    }

    /// Returns the link of that name.
    pub fn link(&self, name: &str) -> Option<&Arc<Link>> {
        self.links.by_name.get(name)
    }

    /// Returns the link with that id.
    pub fn link_by_id(&self, id: &Uuid) -> Option<&Arc<Link>> {
        self.links().find(|link| link.id == *id)
    }

    /// Returns the state of a topic that a link has created, also after its promotion.
    pub fn linked_topic(&self, id: &TopicId) -> Option<&Arc<LinkedTopic>> {
        self.links.topics.get(id)
    }

    /// Returns the topics that links have created, including promoted ones, ordered by id.
    pub fn linked_topics(&self) -> impl Iterator<Item = (&Arc<Topic>, &Arc<LinkedTopic>)> {
        self.links.topics.iter().filter_map(|(id, linked)| Some((self.topic_by_id(id)?, linked)))
    }

    /// Returns the [`Image::linked_topics`] of one link.
    pub fn topics_of_link(&self, link: Uuid) -> impl Iterator<Item = (&Arc<Topic>, &Arc<LinkedTopic>)> {
        self.linked_topics().filter(move |(_, linked)| linked.link == link)
    }

    /// Returns whether a link has topics, and all of them are promoted. That outlasts new and deleted topics, until
    /// the topic patterns change or a sync is switched on.
    pub fn is_link_promoted(&self, link: Uuid) -> bool {
        if self.link_by_id(&link).is_some_and(|link| link.stays_promoted) {
            return true;
        }
        let mut topics = self.topics_of_link(link).peekable();
        topics.peek().is_some() && topics.all(|(_, linked)| linked.state.is_promoted())
    }

    /// Returns the same metadata without the links' client properties.
    #[must_use]
    pub fn without_link_secrets(&self) -> Self {
        let mut image = self.clone();
        for mut link in self.links().cloned() {
            Arc::make_mut(&mut Arc::make_mut(&mut link).settings).properties = LinkProperties::default();
            image.links.by_name.insert(link.name.clone(), link);
        }
        image
    }

    /// Returns the producer ids that this cluster allocated before its first link. A source may have issued them too.
    pub fn colliding_producer_ids(&self) -> Range<i64> {
        0..self.links.colliding_end.unwrap_or(0)
    }

    /// Returns whether a link has moved the producer id allocator to a high range.
    pub fn has_moved_producer_ids(&self) -> bool {
        self.links.colliding_end.is_some()
    }
}
